//! Protobuf JSON mapping as in etcd: `.proto` field names, 64-bit integers as strings, bytes in Base64.
//! Input may also use camelCase names, unquoted integers and either Base64 alphabet.

use bytes::Bytes;
use prost::Message;
use prost_reflect::{DeserializeOptions, DynamicMessage, MessageDescriptor, SerializeOptions};
use serde_json::{Deserializer, Serializer};
use serde_path_to_error::{Segment, Track};
use tonic::Status;
use tonic::codec::{self, DecodeBuf, EncodeBuf};

use super::field_error;

const READING: DeserializeOptions = DeserializeOptions::new().deny_unknown_fields(false);
const WRITING: SerializeOptions = SerializeOptions::new().use_proto_field_name(true);

/// Parses the message at the start of `text`. Empty input yields an empty message, as in etcd.
pub(super) fn parse(text: &[u8], kind: MessageDescriptor) -> Result<DynamicMessage, Status> {
    if text.trim_ascii().is_empty() {
        return Ok(DynamicMessage::new(kind));
    }
    let mut json = Deserializer::from_slice(text);
    let mut track = Track::new();
    let json = serde_path_to_error::Deserializer::new(&mut json, &mut track);
    let message = DynamicMessage::deserialize_with_options(kind.clone(), json, &READING);
    message.map_err(|error| {
        let path = track.path();
        // An error before the first field has no field path.
        let is_in_field = path.iter().any(|part| !matches!(part, Segment::Unknown));
        Status::invalid_argument(match is_in_field {
            true => {
                let reason = field_error::explain(text, kind, &path);
                format!("{path}: {}", reason.unwrap_or_else(|| error.to_string()))
            }
            false => format!("invalid JSON request: {error}"),
        })
    })
}

/// Encodes request messages as protobuf.
pub(super) struct Encoder;

impl codec::Encoder for Encoder {
    type Item = DynamicMessage;
    type Error = Status;

    fn encode(
        &mut self,
        message: DynamicMessage,
        buffer: &mut EncodeBuf<'_>,
    ) -> Result<(), Status> {
        message.encode_raw(buffer);
        Ok(())
    }
}

/// Decodes protobuf responses of one type and converts them to JSON.
pub(super) struct Decoder(pub(super) MessageDescriptor);

impl codec::Decoder for Decoder {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        let internal = |error: &dyn std::fmt::Display| Status::internal(error.to_string());
        let message =
            DynamicMessage::decode(self.0.clone(), buffer).map_err(|error| internal(&error))?;
        write(&message).map(Some).map_err(|error| internal(&error))
    }
}

pub(super) fn write(message: &DynamicMessage) -> serde_json::Result<Bytes> {
    let mut text = Vec::new();
    message.serialize_with_options(&mut Serializer::new(&mut text), &WRITING)?;
    Ok(text.into())
}
