//! An RPC as the gateway sees it: its gRPC path, and the conversion of its messages.

use std::sync::OnceLock;

use bytes::{BufMut, Bytes};
use http::Uri;
use prost::Message;
use prost_reflect::{DynamicMessage, MethodDescriptor};
use tonic::Status;
use tonic::codec::{self, BufferSettings, EncodeBuf};

use super::json;
use super::transcode::Schema;
use super::validation::{Validation, Warnings};
use crate::api::grpc::DirectRpc;

pub(super) struct Rpc {
    pub(super) descriptor: MethodDescriptor,
    pub(super) path: Uri,
    pub(super) direct: Option<DirectRpc>,
    request: OnceLock<Schema>,
    response: OnceLock<Schema>,
}

impl Rpc {
    pub(super) fn new(method: MethodDescriptor) -> Self {
        let path = format!("/{}/{}", method.parent_service().full_name(), method.name());
        Self {
            descriptor: method,
            direct: DirectRpc::at(&path),
            path: Uri::try_from(path).expect("service and method names form a valid URI path"),
            request: OnceLock::new(),
            response: OnceLock::new(),
        }
    }

    /// Converts a request from JSON to protobuf.
    pub(super) fn parse(
        &self,
        text: &[u8],
        validation: Validation,
        warnings: &mut Warnings,
    ) -> Result<Vec<u8>, Status> {
        let schema = self
            .request
            .get_or_init(|| Schema::of(&self.descriptor.input()));
        match schema.to_protobuf(text) {
            Some(message) => Ok(message),
            None => Ok(validation
                .parse(text, self.descriptor.input(), warnings)?
                .encode_to_vec()),
        }
    }

    pub(super) fn response_schema(&self) -> &Schema {
        self.response
            .get_or_init(|| Schema::of(&self.descriptor.output()))
    }

    /// Converts a response from protobuf to JSON.
    pub(super) fn format(&self, message: &[u8]) -> Result<Bytes, Status> {
        if let Some(text) = self.response_schema().to_json(message) {
            return Ok(text.into());
        }
        let internal = |error: &dyn std::fmt::Display| Status::internal(error.to_string());
        let message = DynamicMessage::decode(self.descriptor.output(), message)
            .map_err(|error| internal(&error))?;
        json::write(&message).map_err(|error| internal(&error))
    }
}

/// Passes on requests that are already encoded.
pub(super) struct Encoder;

impl codec::Encoder for Encoder {
    type Item = Vec<u8>;
    type Error = Status;

    fn encode(&mut self, message: Vec<u8>, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.put_slice(&message);
        Ok(())
    }

    fn buffer_settings(&self) -> BufferSettings {
        // The default is 8 KiB, which a stream would keep for as long as it is open.
        BufferSettings::new(256, 32 << 10)
    }
}
