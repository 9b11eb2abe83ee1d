//! No code: the manifest asks for what is asked of common libraries anywhere in the workspace. With it, every program and
//! every test takes the same build of them, whichever packages are selected.
