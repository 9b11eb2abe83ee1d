// Test fixture: the web UI in a headless Chromium.

import assert from "node:assert/strict"
import { fileURLToPath } from "node:url"
import { chromium } from "playwright-core"
import { eventually, PASSWORD, TIMEOUT_MS } from "./cluster.js"

/** @import { Browser, Locator, Page } from "playwright-core" */

const SOURCE = new URL("../../../server/src/api/ui/page/", import.meta.url)

/** Starts a browser that can reach only 127.0.0.1. */
export const launch = () =>
    chromium.launch({
        executablePath: process.env.BATON_CHROMIUM,
        args: ["--disable-gpu", "--no-proxy-server", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"],
    })

/** One browser tab with the UI. A script error or a violation of the content security policy fails the test. */
export class Ui {
    /**
     * @param {Page} page
     * @param {string} origin
     */
    constructor(page, origin) {
        this.page = page
        this.origin = origin
        this.main = page.getByRole("main")
        this.dialog = page.getByRole("dialog")
        /** The text area of the key editor. */
        this.editor = this.main.getByRole("textbox", { name: "Value" })
    }

    /**
     * @param {{ after(hook: () => Promise<void>): void }} test
     * @param {Browser} browser
     * @param {{ url: string }} cluster
     * @param {string} [route]
     */
    static async open(test, browser, { url }, route = "") {
        const page = await browser.newPage({ viewport: { width: 1280, height: 800 }, ignoreHTTPSErrors: true })
        page.setDefaultTimeout(TIMEOUT_MS)
        /** @type {string[]} */
        const errors = []
        page.on("pageerror", error => errors.push(error.stack ?? error.message))
        page.on("console", message => /Content Security Policy/.test(message.text()) && errors.push(message.text()))
        test.after(async () => {
            await page.close()
            assert.deepEqual(errors, [])
        })
        if (process.env.BATON_UI_LIVE) await page.route(/\/ui\/.+\.\w+$/, serveSource)
        await page.goto(`${url}/ui/#/${route}`)
        return new Ui(page, url)
    }

    /** @param {string} route */
    async go(route) {
        await this.page.goto(`${this.origin}/ui/#/${route}`)
        await this.#rendered()
    }

    /**
     * Waits until no earlier route is on the screen. Rendering is throttled, so the previous page
     * outlasts a navigation. The skip link has the URL of the latest render.
     */
    async #rendered() {
        const isCurrent = () => (document.querySelector("a.skip")?.getAttribute("href") ?? location.hash) === location.hash
        await eventually(async () => assert.ok(await this.page.evaluate(isCurrent), "the previous page is still shown"))
    }

    /** @param {string} name */
    async signIn(name, password = PASSWORD) {
        await this.page.getByLabel("User name").fill(name)
        await this.page.getByLabel("Password").fill(password)
        await this.page.keyboard.press("Enter")
    }

    /** Signs out, and waits for the sign-in form of the reloaded page. */
    async signOut() {
        await this.click("Sign out", this.page.getByRole("complementary"))
        await this.page.getByLabel("User name").waitFor()
    }

    /** Returns the auth token of the tab. */
    async token() {
        return (await this.page.evaluate(() => sessionStorage.getItem("token"))) ?? ""
    }

    /**
     * Waits until the page offers exactly these actions. Buttons that change nothing do not count.
     * @param {string[]} expected
     */
    async hasActions(expected) {
        await this.#rendered()
        const actions = this.main.locator("button:not(.link, .more, form button)")
        await eventually(async () => assert.deepEqual(await actions.allInnerTexts(), expected))
    }

    /** @param {string | RegExp} text */
    async shows(text) {
        const pattern = typeof text === "string" ? new RegExp(text.replace(/[^\w ]/g, "\\$&")) : text
        await this.#rendered()
        await eventually(async () => assert.match((await this.page.locator("body").innerText()).replace(/\s+/g, " "), pattern))
    }

    /**
     * Returns the table rows that contain a text.
     * @param {string} hasText
     */
    row(hasText) {
        return this.main.getByRole("row").filter({ hasText })
    }

    /**
     * Clicks a button that needs no confirmation.
     * @param {string} name
     * @param {Locator} [scope]
     */
    async click(name, scope = this.main) {
        await this.#rendered()
        await scope.getByRole("button", { name, exact: true }).click()
    }

    /**
     * Clicks a button, fills in its dialog and confirms.
     * @param {string} name
     * @param {{ within?: Locator, fields?: Record<string, string> }} [options]
     */
    async confirm(name, { within, fields } = {}) {
        await this.click(`${name}…`, within)
        await this.submit(fields)
        await eventually(async () => assert.deepEqual(await this.dialog.allInnerTexts(), []))
    }

    /**
     * Fills in the open dialog and submits it.
     * @param {Record<string, string>} [fields]
     */
    async submit(fields = {}) {
        for (const [label, value] of Object.entries(fields)) await this.dialog.getByLabel(label, { exact: true }).fill(value)
        await this.dialog.getByRole("button").last().click()
    }

    /**
     * Waits until a table has exactly these rows.
     * @param {string} table
     * @param {string[]} columns Titles of the columns to compare.
     * @param {string[]} expected The cells of each row, joined with " | ".
     */
    async hasRows(table, columns, expected) {
        await eventually(async () => assert.deepEqual(await this.rows(table, columns), expected))
    }

    /**
     * @param {string} table
     * @param {string[]} columns
     */
    async rows(table, columns) {
        await this.#rendered()
        const [titles = [], ...rows] = await this.main
            .getByRole("table", { name: table, exact: true })
            .locator("tr")
            .evaluateAll(rows =>
                rows.map(row =>
                    [...row.children].map(cell => /** @type {HTMLElement} */ (cell).innerText.replace(/\s+/g, " ").trim()),
                ),
            )
        return rows.map(cells => columns.map(title => cells[titles.indexOf(title)]).join(" | "))
    }
}

/** @param {import("playwright-core").Route} route */
function serveSource(route) {
    const file = new URL(route.request().url()).pathname.replace(/^.*?\/ui\//, "")
    return route.fulfill({ path: fileURLToPath(new URL(file, SOURCE)) })
}
