//! Implements a generated gRPC service trait, in place of `#[async_trait]`.
//!
//! The trait's methods have lifetime bounds, under which rustc does not cache its proofs that a
//! future is `Send`. It would prove the server's whole state `Send` again for each RPC. This macro
//! moves each body into a function without bounds.

/// Takes an ordinary `impl` block, with the associated types first. The outer braces make rustfmt
/// format it.
macro_rules! handlers {
    ({ impl $($trait:ident)::+ for $service:ident {
        $(type $name:ident = $type:ty;)*
        $(
            $(#[$attribute:meta])*
            async fn $method:ident(&$self:ident, $request:ident: $input:ty $(,)?) -> $output:ty
            $body:block
        )*
    }}) => {
        impl $($trait)::+ for $service {
            $(type $name = $type;)*
            $(
                $(#[$attribute])*
                fn $method<'service, 'call>(
                    &'service self,
                    request: $input,
                ) -> futures_util::future::BoxFuture<'call, $output>
                where
                    'service: 'call,
                    Self: 'call,
                {
                    use futures_util::future::BoxFuture;
                    // A trait, because the body needs `self`.
                    trait Handler {
                        fn start_call(&self, request: $input) -> BoxFuture<'_, $output>;
                    }
                    impl Handler for $service {
                        #[allow(unused_mut)]
                        fn start_call(&$self, mut $request: $input) -> BoxFuture<'_, $output> {
                            Box::pin(async move $body)
                        }
                    }
                    self.start_call(request)
                }
            )*
        }
    };
}

pub(super) use handlers;
