//! Workspace feature unification. This crate has no code: its manifest enables every feature that the workspace needs of
//! common dependencies, so that all package selections share one build of them.
