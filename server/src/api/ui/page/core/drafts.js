// Values that the user has begun to edit. They outlast navigation and an expired token, but not the tab or a sign-out.

/**
 * @typedef {object} Draft
 * @property {string} text
 * @property {boolean} isEscaped
 * @property {string | undefined} revision Mod revision of the key when the editor opened.
 * @property {boolean} [isChanged]
 */

/** @type {Map<string, Draft>} By key. */
export const drafts = new Map()

/** Returns the keys whose drafts have input that would be lost. */
export const unsavedKeys = () => [...drafts].filter(([, draft]) => draft.isChanged).map(([key]) => key)

addEventListener("beforeunload", event => unsavedKeys().length > 0 && event.preventDefault())
