//! A layer of `batond`: the steps that all RPCs share, and the server-side recipes.
//! It promises no stable API.

pub mod coordination;
pub mod rpc;
