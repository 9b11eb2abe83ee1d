impl serde::Serialize for AcquireHold {
    #[allow(deprecated)]
    fn serialize<S>(&self, serializer: S) -> std::result::Result<S::Ok, S::Error>
    where
        S: serde::Serializer,
    {
        use serde::ser::SerializeStruct;
        let mut len = 0;
        if self.lease != 0 {
            len += 1;
        }
        if self.id != 0 {
            len += 1;
        }
        if self.record.is_some() {
            len += 1;
        }
        if !self.value.is_empty() {
            len += 1;
        }
        if self.is_try {
            len += 1;
        }
        if self.limit != 0 {
            len += 1;
        }
        let mut struct_ser = serializer.serialize_struct("baton.log.v1.AcquireHold", len)?;
        if self.lease != 0 {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("lease", ToString::to_string(&self.lease).as_str())?;
        }
        if self.id != 0 {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("id", ToString::to_string(&self.id).as_str())?;
        }
        if let Some(v) = self.record.as_ref() {
            struct_ser.serialize_field("record", v)?;
        }
        if !self.value.is_empty() {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("value", pbjson::private::base64::encode(&self.value).as_str())?;
        }
        if self.is_try {
            struct_ser.serialize_field("isTry", &self.is_try)?;
        }
        if self.limit != 0 {
            struct_ser.serialize_field("limit", &self.limit)?;
        }
        struct_ser.end()
    }
}
impl<'de> serde::Deserialize<'de> for AcquireHold {
    #[allow(deprecated)]
    fn deserialize<D>(deserializer: D) -> std::result::Result<Self, D::Error>
    where
        D: serde::Deserializer<'de>,
    {
        const FIELDS: &[&str] = &[
            "lease",
            "id",
            "record",
            "value",
            "is_try",
            "isTry",
            "limit",
        ];

        #[allow(clippy::enum_variant_names)]
        enum GeneratedField {
            Lease,
            Id,
            Record,
            Value,
            IsTry,
            Limit,
        }
        impl<'de> serde::Deserialize<'de> for GeneratedField {
            fn deserialize<D>(deserializer: D) -> std::result::Result<GeneratedField, D::Error>
            where
                D: serde::Deserializer<'de>,
            {
                struct GeneratedVisitor;

                impl serde::de::Visitor<'_> for GeneratedVisitor {
                    type Value = GeneratedField;

                    fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                        write!(formatter, "expected one of: {:?}", &FIELDS)
                    }

                    #[allow(unused_variables)]
                    fn visit_str<E>(self, value: &str) -> std::result::Result<GeneratedField, E>
                    where
                        E: serde::de::Error,
                    {
                        match value {
                            "lease" => Ok(GeneratedField::Lease),
                            "id" => Ok(GeneratedField::Id),
                            "record" => Ok(GeneratedField::Record),
                            "value" => Ok(GeneratedField::Value),
                            "isTry" | "is_try" => Ok(GeneratedField::IsTry),
                            "limit" => Ok(GeneratedField::Limit),
                            _ => Err(serde::de::Error::unknown_field(value, FIELDS)),
                        }
                    }
                }
                deserializer.deserialize_identifier(GeneratedVisitor)
            }
        }
        struct GeneratedVisitor;
        impl<'de> serde::de::Visitor<'de> for GeneratedVisitor {
            type Value = AcquireHold;

            fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                formatter.write_str("struct baton.log.v1.AcquireHold")
            }

            fn visit_map<V>(self, mut map_: V) -> std::result::Result<AcquireHold, V::Error>
                where
                    V: serde::de::MapAccess<'de>,
            {
                let mut lease__ = None;
                let mut id__ = None;
                let mut record__ = None;
                let mut value__ = None;
                let mut is_try__ = None;
                let mut limit__ = None;
                while let Some(k) = map_.next_key()? {
                    match k {
                        GeneratedField::Lease => {
                            if lease__.is_some() {
                                return Err(serde::de::Error::duplicate_field("lease"));
                            }
                            lease__ = 
                                Some(map_.next_value::<::pbjson::private::NumberDeserialize<_>>()?.0)
                            ;
                        }
                        GeneratedField::Id => {
                            if id__.is_some() {
                                return Err(serde::de::Error::duplicate_field("id"));
                            }
                            id__ = 
                                Some(map_.next_value::<::pbjson::private::NumberDeserialize<_>>()?.0)
                            ;
                        }
                        GeneratedField::Record => {
                            if record__.is_some() {
                                return Err(serde::de::Error::duplicate_field("record"));
                            }
                            record__ = map_.next_value()?;
                        }
                        GeneratedField::Value => {
                            if value__.is_some() {
                                return Err(serde::de::Error::duplicate_field("value"));
                            }
                            value__ = 
                                Some(map_.next_value::<::pbjson::private::BytesDeserialize<_>>()?.0)
                            ;
                        }
                        GeneratedField::IsTry => {
                            if is_try__.is_some() {
                                return Err(serde::de::Error::duplicate_field("isTry"));
                            }
                            is_try__ = Some(map_.next_value()?);
                        }
                        GeneratedField::Limit => {
                            if limit__.is_some() {
                                return Err(serde::de::Error::duplicate_field("limit"));
                            }
                            limit__ = 
                                Some(map_.next_value::<::pbjson::private::NumberDeserialize<_>>()?.0)
                            ;
                        }
                    }
                }
                Ok(AcquireHold {
                    lease: lease__.unwrap_or_default(),
                    id: id__.unwrap_or_default(),
                    record: record__,
                    value: value__.unwrap_or_default(),
                    is_try: is_try__.unwrap_or_default(),
                    limit: limit__.unwrap_or_default(),
                })
            }
        }
        deserializer.deserialize_struct("baton.log.v1.AcquireHold", FIELDS, GeneratedVisitor)
    }
}
impl serde::Serialize for AddGuard {
    #[allow(deprecated)]
    fn serialize<S>(&self, serializer: S) -> std::result::Result<S::Ok, S::Error>
    where
        S: serde::Serializer,
    {
        use serde::ser::SerializeStruct;
        let mut len = 0;
        if !self.prefix.is_empty() {
            len += 1;
        }
        if !self.lock.is_empty() {
            len += 1;
        }
        let mut struct_ser = serializer.serialize_struct("baton.log.v1.AddGuard", len)?;
        if !self.prefix.is_empty() {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("prefix", pbjson::private::base64::encode(&self.prefix).as_str())?;
        }
        if !self.lock.is_empty() {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("lock", pbjson::private::base64::encode(&self.lock).as_str())?;
        }
        struct_ser.end()
    }
}
impl<'de> serde::Deserialize<'de> for AddGuard {
    #[allow(deprecated)]
    fn deserialize<D>(deserializer: D) -> std::result::Result<Self, D::Error>
    where
        D: serde::Deserializer<'de>,
    {
        const FIELDS: &[&str] = &[
            "prefix",
            "lock",
        ];

        #[allow(clippy::enum_variant_names)]
        enum GeneratedField {
            Prefix,
            Lock,
        }
        impl<'de> serde::Deserialize<'de> for GeneratedField {
            fn deserialize<D>(deserializer: D) -> std::result::Result<GeneratedField, D::Error>
            where
                D: serde::Deserializer<'de>,
            {
                struct GeneratedVisitor;

                impl serde::de::Visitor<'_> for GeneratedVisitor {
                    type Value = GeneratedField;

                    fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                        write!(formatter, "expected one of: {:?}", &FIELDS)
                    }

                    #[allow(unused_variables)]
                    fn visit_str<E>(self, value: &str) -> std::result::Result<GeneratedField, E>
                    where
                        E: serde::de::Error,
                    {
                        match value {
                            "prefix" => Ok(GeneratedField::Prefix),
                            "lock" => Ok(GeneratedField::Lock),
                            _ => Err(serde::de::Error::unknown_field(value, FIELDS)),
                        }
                    }
                }
                deserializer.deserialize_identifier(GeneratedVisitor)
            }
        }
        struct GeneratedVisitor;
        impl<'de> serde::de::Visitor<'de> for GeneratedVisitor {
            type Value = AddGuard;

            fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                formatter.write_str("struct baton.log.v1.AddGuard")
            }

            fn visit_map<V>(self, mut map_: V) -> std::result::Result<AddGuard, V::Error>
                where
                    V: serde::de::MapAccess<'de>,
            {
                let mut prefix__ = None;
                let mut lock__ = None;
                while let Some(k) = map_.next_key()? {
                    match k {
                        GeneratedField::Prefix => {
                            if prefix__.is_some() {
                                return Err(serde::de::Error::duplicate_field("prefix"));
                            }
                            prefix__ = 
                                Some(map_.next_value::<::pbjson::private::BytesDeserialize<_>>()?.0)
                            ;
                        }
                        GeneratedField::Lock => {
                            if lock__.is_some() {
                                return Err(serde::de::Error::duplicate_field("lock"));
                            }
                            lock__ = 
                                Some(map_.next_value::<::pbjson::private::BytesDeserialize<_>>()?.0)
                            ;
                        }
                    }
                }
                Ok(AddGuard {
                    prefix: prefix__.unwrap_or_default(),
                    lock: lock__.unwrap_or_default(),
                })
            }
        }
        deserializer.deserialize_struct("baton.log.v1.AddGuard", FIELDS, GeneratedVisitor)
    }
}
impl serde::Serialize for AddToCounter {
    #[allow(deprecated)]
    fn serialize<S>(&self, serializer: S) -> std::result::Result<S::Ok, S::Error>
    where
        S: serde::Serializer,
    {
        use serde::ser::SerializeStruct;
        let mut len = 0;
        if !self.key.is_empty() {
            len += 1;
        }
        if self.delta != 0 {
            len += 1;
        }
        let mut struct_ser = serializer.serialize_struct("baton.log.v1.AddToCounter", len)?;
        if !self.key.is_empty() {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("key", pbjson::private::base64::encode(&self.key).as_str())?;
        }
        if self.delta != 0 {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("delta", ToString::to_string(&self.delta).as_str())?;
        }
        struct_ser.end()
    }
}
impl<'de> serde::Deserialize<'de> for AddToCounter {
    #[allow(deprecated)]
    fn deserialize<D>(deserializer: D) -> std::result::Result<Self, D::Error>
    where
        D: serde::Deserializer<'de>,
    {
        const FIELDS: &[&str] = &[
            "key",
            "delta",
        ];

        #[allow(clippy::enum_variant_names)]
        enum GeneratedField {
            Key,
            Delta,
        }
        impl<'de> serde::Deserialize<'de> for GeneratedField {
            fn deserialize<D>(deserializer: D) -> std::result::Result<GeneratedField, D::Error>
            where
                D: serde::Deserializer<'de>,
            {
                struct GeneratedVisitor;

                impl serde::de::Visitor<'_> for GeneratedVisitor {
                    type Value = GeneratedField;

                    fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                        write!(formatter, "expected one of: {:?}", &FIELDS)
                    }

                    #[allow(unused_variables)]
                    fn visit_str<E>(self, value: &str) -> std::result::Result<GeneratedField, E>
                    where
                        E: serde::de::Error,
                    {
                        match value {
                            "key" => Ok(GeneratedField::Key),
                            "delta" => Ok(GeneratedField::Delta),
                            _ => Err(serde::de::Error::unknown_field(value, FIELDS)),
                        }
                    }
                }
                deserializer.deserialize_identifier(GeneratedVisitor)
            }
        }
        struct GeneratedVisitor;
        impl<'de> serde::de::Visitor<'de> for GeneratedVisitor {
            type Value = AddToCounter;

            fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                formatter.write_str("struct baton.log.v1.AddToCounter")
            }

            fn visit_map<V>(self, mut map_: V) -> std::result::Result<AddToCounter, V::Error>
                where
                    V: serde::de::MapAccess<'de>,
            {
                let mut key__ = None;
                let mut delta__ = None;
                while let Some(k) = map_.next_key()? {
                    match k {
                        GeneratedField::Key => {
                            if key__.is_some() {
                                return Err(serde::de::Error::duplicate_field("key"));
                            }
                            key__ = 
                                Some(map_.next_value::<::pbjson::private::BytesDeserialize<_>>()?.0)
                            ;
                        }
                        GeneratedField::Delta => {
                            if delta__.is_some() {
                                return Err(serde::de::Error::duplicate_field("delta"));
                            }
                            delta__ = 
                                Some(map_.next_value::<::pbjson::private::NumberDeserialize<_>>()?.0)
                            ;
                        }
                    }
                }
                Ok(AddToCounter {
                    key: key__.unwrap_or_default(),
                    delta: delta__.unwrap_or_default(),
                })
            }
        }
        deserializer.deserialize_struct("baton.log.v1.AddToCounter", FIELDS, GeneratedVisitor)
    }
}
impl serde::Serialize for AssignToken {
    #[allow(deprecated)]
    fn serialize<S>(&self, serializer: S) -> std::result::Result<S::Ok, S::Error>
    where
        S: serde::Serializer,
    {
        use serde::ser::SerializeStruct;
        let mut len = 0;
        if !self.user.is_empty() {
            len += 1;
        }
        if !self.token_hash.is_empty() {
            len += 1;
        }
        if self.auth_revision != 0 {
            len += 1;
        }
        let mut struct_ser = serializer.serialize_struct("baton.log.v1.AssignToken", len)?;
        if !self.user.is_empty() {
            struct_ser.serialize_field("user", &self.user)?;
        }
        if !self.token_hash.is_empty() {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("tokenHash", pbjson::private::base64::encode(&self.token_hash).as_str())?;
        }
        if self.auth_revision != 0 {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("authRevision", ToString::to_string(&self.auth_revision).as_str())?;
        }
        struct_ser.end()
    }
}
impl<'de> serde::Deserialize<'de> for AssignToken {
    #[allow(deprecated)]
    fn deserialize<D>(deserializer: D) -> std::result::Result<Self, D::Error>
    where
        D: serde::Deserializer<'de>,
    {
        const FIELDS: &[&str] = &[
            "user",
            "token_hash",
            "tokenHash",
            "auth_revision",
            "authRevision",
        ];

        #[allow(clippy::enum_variant_names)]
        enum GeneratedField {
            User,
            TokenHash,
            AuthRevision,
        }
        impl<'de> serde::Deserialize<'de> for GeneratedField {
            fn deserialize<D>(deserializer: D) -> std::result::Result<GeneratedField, D::Error>
            where
                D: serde::Deserializer<'de>,
            {
                struct GeneratedVisitor;

                impl serde::de::Visitor<'_> for GeneratedVisitor {
                    type Value = GeneratedField;

                    fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                        write!(formatter, "expected one of: {:?}", &FIELDS)
                    }

                    #[allow(unused_variables)]
                    fn visit_str<E>(self, value: &str) -> std::result::Result<GeneratedField, E>
                    where
                        E: serde::de::Error,
                    {
                        match value {
                            "user" => Ok(GeneratedField::User),
                            "tokenHash" | "token_hash" => Ok(GeneratedField::TokenHash),
                            "authRevision" | "auth_revision" => Ok(GeneratedField::AuthRevision),
                            _ => Err(serde::de::Error::unknown_field(value, FIELDS)),
                        }
                    }
                }
                deserializer.deserialize_identifier(GeneratedVisitor)
            }
        }
        struct GeneratedVisitor;
        impl<'de> serde::de::Visitor<'de> for GeneratedVisitor {
            type Value = AssignToken;

            fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                formatter.write_str("struct baton.log.v1.AssignToken")
            }

            fn visit_map<V>(self, mut map_: V) -> std::result::Result<AssignToken, V::Error>
                where
                    V: serde::de::MapAccess<'de>,
            {
                let mut user__ = None;
                let mut token_hash__ = None;
                let mut auth_revision__ = None;
                while let Some(k) = map_.next_key()? {
                    match k {
                        GeneratedField::User => {
                            if user__.is_some() {
                                return Err(serde::de::Error::duplicate_field("user"));
                            }
                            user__ = Some(map_.next_value()?);
                        }
                        GeneratedField::TokenHash => {
                            if token_hash__.is_some() {
                                return Err(serde::de::Error::duplicate_field("tokenHash"));
                            }
                            token_hash__ = 
                                Some(map_.next_value::<::pbjson::private::BytesDeserialize<_>>()?.0)
                            ;
                        }
                        GeneratedField::AuthRevision => {
                            if auth_revision__.is_some() {
                                return Err(serde::de::Error::duplicate_field("authRevision"));
                            }
                            auth_revision__ = 
                                Some(map_.next_value::<::pbjson::private::NumberDeserialize<_>>()?.0)
                            ;
                        }
                    }
                }
                Ok(AssignToken {
                    user: user__.unwrap_or_default(),
                    token_hash: token_hash__.unwrap_or_default(),
                    auth_revision: auth_revision__.unwrap_or_default(),
                })
            }
        }
        deserializer.deserialize_struct("baton.log.v1.AssignToken", FIELDS, GeneratedVisitor)
    }
}
impl serde::Serialize for BeginStateHash {
    #[allow(deprecated)]
    fn serialize<S>(&self, serializer: S) -> std::result::Result<S::Ok, S::Error>
    where
        S: serde::Serializer,
    {
        use serde::ser::SerializeStruct;
        let mut len = 0;
        if self.compare.is_some() {
            len += 1;
        }
        let mut struct_ser = serializer.serialize_struct("baton.log.v1.BeginStateHash", len)?;
        if let Some(v) = self.compare.as_ref() {
            struct_ser.serialize_field("compare", v)?;
        }
        struct_ser.end()
    }
}
impl<'de> serde::Deserialize<'de> for BeginStateHash {
    #[allow(deprecated)]
    fn deserialize<D>(deserializer: D) -> std::result::Result<Self, D::Error>
    where
        D: serde::Deserializer<'de>,
    {
        const FIELDS: &[&str] = &[
            "compare",
        ];

        #[allow(clippy::enum_variant_names)]
        enum GeneratedField {
            Compare,
        }
        impl<'de> serde::Deserialize<'de> for GeneratedField {
            fn deserialize<D>(deserializer: D) -> std::result::Result<GeneratedField, D::Error>
            where
                D: serde::Deserializer<'de>,
            {
                struct GeneratedVisitor;

                impl serde::de::Visitor<'_> for GeneratedVisitor {
                    type Value = GeneratedField;

                    fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                        write!(formatter, "expected one of: {:?}", &FIELDS)
                    }

                    #[allow(unused_variables)]
                    fn visit_str<E>(self, value: &str) -> std::result::Result<GeneratedField, E>
                    where
                        E: serde::de::Error,
                    {
                        match value {
                            "compare" => Ok(GeneratedField::Compare),
                            _ => Err(serde::de::Error::unknown_field(value, FIELDS)),
                        }
                    }
                }
                deserializer.deserialize_identifier(GeneratedVisitor)
            }
        }
        struct GeneratedVisitor;
        impl<'de> serde::de::Visitor<'de> for GeneratedVisitor {
            type Value = BeginStateHash;

            fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                formatter.write_str("struct baton.log.v1.BeginStateHash")
            }

            fn visit_map<V>(self, mut map_: V) -> std::result::Result<BeginStateHash, V::Error>
                where
                    V: serde::de::MapAccess<'de>,
            {
                let mut compare__ = None;
                while let Some(k) = map_.next_key()? {
                    match k {
                        GeneratedField::Compare => {
                            if compare__.is_some() {
                                return Err(serde::de::Error::duplicate_field("compare"));
                            }
                            compare__ = map_.next_value()?;
                        }
                    }
                }
                Ok(BeginStateHash {
                    compare: compare__,
                })
            }
        }
        deserializer.deserialize_struct("baton.log.v1.BeginStateHash", FIELDS, GeneratedVisitor)
    }
}
impl serde::Serialize for BindSession {
    #[allow(deprecated)]
    fn serialize<S>(&self, serializer: S) -> std::result::Result<S::Ok, S::Error>
    where
        S: serde::Serializer,
    {
        use serde::ser::SerializeStruct;
        let mut len = 0;
        if self.lease != 0 {
            len += 1;
        }
        if !self.token_hash.is_empty() {
            len += 1;
        }
        if self.opens {
            len += 1;
        }
        let mut struct_ser = serializer.serialize_struct("baton.log.v1.BindSession", len)?;
        if self.lease != 0 {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("lease", ToString::to_string(&self.lease).as_str())?;
        }
        if !self.token_hash.is_empty() {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("tokenHash", pbjson::private::base64::encode(&self.token_hash).as_str())?;
        }
        if self.opens {
            struct_ser.serialize_field("opens", &self.opens)?;
        }
        struct_ser.end()
    }
}
impl<'de> serde::Deserialize<'de> for BindSession {
    #[allow(deprecated)]
    fn deserialize<D>(deserializer: D) -> std::result::Result<Self, D::Error>
    where
        D: serde::Deserializer<'de>,
    {
        const FIELDS: &[&str] = &[
            "lease",
            "token_hash",
            "tokenHash",
            "opens",
        ];

        #[allow(clippy::enum_variant_names)]
        enum GeneratedField {
            Lease,
            TokenHash,
            Opens,
        }
        impl<'de> serde::Deserialize<'de> for GeneratedField {
            fn deserialize<D>(deserializer: D) -> std::result::Result<GeneratedField, D::Error>
            where
                D: serde::Deserializer<'de>,
            {
                struct GeneratedVisitor;

                impl serde::de::Visitor<'_> for GeneratedVisitor {
                    type Value = GeneratedField;

                    fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                        write!(formatter, "expected one of: {:?}", &FIELDS)
                    }

                    #[allow(unused_variables)]
                    fn visit_str<E>(self, value: &str) -> std::result::Result<GeneratedField, E>
                    where
                        E: serde::de::Error,
                    {
                        match value {
                            "lease" => Ok(GeneratedField::Lease),
                            "tokenHash" | "token_hash" => Ok(GeneratedField::TokenHash),
                            "opens" => Ok(GeneratedField::Opens),
                            _ => Err(serde::de::Error::unknown_field(value, FIELDS)),
                        }
                    }
                }
                deserializer.deserialize_identifier(GeneratedVisitor)
            }
        }
        struct GeneratedVisitor;
        impl<'de> serde::de::Visitor<'de> for GeneratedVisitor {
            type Value = BindSession;

            fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                formatter.write_str("struct baton.log.v1.BindSession")
            }

            fn visit_map<V>(self, mut map_: V) -> std::result::Result<BindSession, V::Error>
                where
                    V: serde::de::MapAccess<'de>,
            {
                let mut lease__ = None;
                let mut token_hash__ = None;
                let mut opens__ = None;
                while let Some(k) = map_.next_key()? {
                    match k {
                        GeneratedField::Lease => {
                            if lease__.is_some() {
                                return Err(serde::de::Error::duplicate_field("lease"));
                            }
                            lease__ = 
                                Some(map_.next_value::<::pbjson::private::NumberDeserialize<_>>()?.0)
                            ;
                        }
                        GeneratedField::TokenHash => {
                            if token_hash__.is_some() {
                                return Err(serde::de::Error::duplicate_field("tokenHash"));
                            }
                            token_hash__ = 
                                Some(map_.next_value::<::pbjson::private::BytesDeserialize<_>>()?.0)
                            ;
                        }
                        GeneratedField::Opens => {
                            if opens__.is_some() {
                                return Err(serde::de::Error::duplicate_field("opens"));
                            }
                            opens__ = Some(map_.next_value()?);
                        }
                    }
                }
                Ok(BindSession {
                    lease: lease__.unwrap_or_default(),
                    token_hash: token_hash__.unwrap_or_default(),
                    opens: opens__.unwrap_or_default(),
                })
            }
        }
        deserializer.deserialize_struct("baton.log.v1.BindSession", FIELDS, GeneratedVisitor)
    }
}
impl serde::Serialize for BumpRevision {
    #[allow(deprecated)]
    fn serialize<S>(&self, serializer: S) -> std::result::Result<S::Ok, S::Error>
    where
        S: serde::Serializer,
    {
        use serde::ser::SerializeStruct;
        let mut len = 0;
        if self.by != 0 {
            len += 1;
        }
        if self.mark_compacted {
            len += 1;
        }
        let mut struct_ser = serializer.serialize_struct("baton.log.v1.BumpRevision", len)?;
        if self.by != 0 {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("by", ToString::to_string(&self.by).as_str())?;
        }
        if self.mark_compacted {
            struct_ser.serialize_field("markCompacted", &self.mark_compacted)?;
        }
        struct_ser.end()
    }
}
impl<'de> serde::Deserialize<'de> for BumpRevision {
    #[allow(deprecated)]
    fn deserialize<D>(deserializer: D) -> std::result::Result<Self, D::Error>
    where
        D: serde::Deserializer<'de>,
    {
        const FIELDS: &[&str] = &[
            "by",
            "mark_compacted",
            "markCompacted",
        ];

        #[allow(clippy::enum_variant_names)]
        enum GeneratedField {
            By,
            MarkCompacted,
        }
        impl<'de> serde::Deserialize<'de> for GeneratedField {
            fn deserialize<D>(deserializer: D) -> std::result::Result<GeneratedField, D::Error>
            where
                D: serde::Deserializer<'de>,
            {
                struct GeneratedVisitor;

                impl serde::de::Visitor<'_> for GeneratedVisitor {
                    type Value = GeneratedField;

                    fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                        write!(formatter, "expected one of: {:?}", &FIELDS)
                    }

                    #[allow(unused_variables)]
                    fn visit_str<E>(self, value: &str) -> std::result::Result<GeneratedField, E>
                    where
                        E: serde::de::Error,
                    {
                        match value {
                            "by" => Ok(GeneratedField::By),
                            "markCompacted" | "mark_compacted" => Ok(GeneratedField::MarkCompacted),
                            _ => Err(serde::de::Error::unknown_field(value, FIELDS)),
                        }
                    }
                }
                deserializer.deserialize_identifier(GeneratedVisitor)
            }
        }
        struct GeneratedVisitor;
        impl<'de> serde::de::Visitor<'de> for GeneratedVisitor {
            type Value = BumpRevision;

            fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                formatter.write_str("struct baton.log.v1.BumpRevision")
            }

            fn visit_map<V>(self, mut map_: V) -> std::result::Result<BumpRevision, V::Error>
                where
                    V: serde::de::MapAccess<'de>,
            {
                let mut by__ = None;
                let mut mark_compacted__ = None;
                while let Some(k) = map_.next_key()? {
                    match k {
                        GeneratedField::By => {
                            if by__.is_some() {
                                return Err(serde::de::Error::duplicate_field("by"));
                            }
                            by__ = 
                                Some(map_.next_value::<::pbjson::private::NumberDeserialize<_>>()?.0)
                            ;
                        }
                        GeneratedField::MarkCompacted => {
                            if mark_compacted__.is_some() {
                                return Err(serde::de::Error::duplicate_field("markCompacted"));
                            }
                            mark_compacted__ = Some(map_.next_value()?);
                        }
                    }
                }
                Ok(BumpRevision {
                    by: by__.unwrap_or_default(),
                    mark_compacted: mark_compacted__.unwrap_or_default(),
                })
            }
        }
        deserializer.deserialize_struct("baton.log.v1.BumpRevision", FIELDS, GeneratedVisitor)
    }
}
impl serde::Serialize for Call {
    #[allow(deprecated)]
    fn serialize<S>(&self, serializer: S) -> std::result::Result<S::Ok, S::Error>
    where
        S: serde::Serializer,
    {
        use serde::ser::SerializeStruct;
        let mut len = 0;
        if self.asked != 0 {
            len += 1;
        }
        if !self.note.is_empty() {
            len += 1;
        }
        let mut struct_ser = serializer.serialize_struct("baton.log.v1.Call", len)?;
        if self.asked != 0 {
            struct_ser.serialize_field("asked", &self.asked)?;
        }
        if !self.note.is_empty() {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("note", pbjson::private::base64::encode(&self.note).as_str())?;
        }
        struct_ser.end()
    }
}
impl<'de> serde::Deserialize<'de> for Call {
    #[allow(deprecated)]
    fn deserialize<D>(deserializer: D) -> std::result::Result<Self, D::Error>
    where
        D: serde::Deserializer<'de>,
    {
        const FIELDS: &[&str] = &[
            "asked",
            "note",
        ];

        #[allow(clippy::enum_variant_names)]
        enum GeneratedField {
            Asked,
            Note,
        }
        impl<'de> serde::Deserialize<'de> for GeneratedField {
            fn deserialize<D>(deserializer: D) -> std::result::Result<GeneratedField, D::Error>
            where
                D: serde::Deserializer<'de>,
            {
                struct GeneratedVisitor;

                impl serde::de::Visitor<'_> for GeneratedVisitor {
                    type Value = GeneratedField;

                    fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                        write!(formatter, "expected one of: {:?}", &FIELDS)
                    }

                    #[allow(unused_variables)]
                    fn visit_str<E>(self, value: &str) -> std::result::Result<GeneratedField, E>
                    where
                        E: serde::de::Error,
                    {
                        match value {
                            "asked" => Ok(GeneratedField::Asked),
                            "note" => Ok(GeneratedField::Note),
                            _ => Err(serde::de::Error::unknown_field(value, FIELDS)),
                        }
                    }
                }
                deserializer.deserialize_identifier(GeneratedVisitor)
            }
        }
        struct GeneratedVisitor;
        impl<'de> serde::de::Visitor<'de> for GeneratedVisitor {
            type Value = Call;

            fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                formatter.write_str("struct baton.log.v1.Call")
            }

            fn visit_map<V>(self, mut map_: V) -> std::result::Result<Call, V::Error>
                where
                    V: serde::de::MapAccess<'de>,
            {
                let mut asked__ = None;
                let mut note__ = None;
                while let Some(k) = map_.next_key()? {
                    match k {
                        GeneratedField::Asked => {
                            if asked__.is_some() {
                                return Err(serde::de::Error::duplicate_field("asked"));
                            }
                            asked__ = 
                                Some(map_.next_value::<::pbjson::private::NumberDeserialize<_>>()?.0)
                            ;
                        }
                        GeneratedField::Note => {
                            if note__.is_some() {
                                return Err(serde::de::Error::duplicate_field("note"));
                            }
                            note__ = 
                                Some(map_.next_value::<::pbjson::private::BytesDeserialize<_>>()?.0)
                            ;
                        }
                    }
                }
                Ok(Call {
                    asked: asked__.unwrap_or_default(),
                    note: note__.unwrap_or_default(),
                })
            }
        }
        deserializer.deserialize_struct("baton.log.v1.Call", FIELDS, GeneratedVisitor)
    }
}
impl serde::Serialize for Caller {
    #[allow(deprecated)]
    fn serialize<S>(&self, serializer: S) -> std::result::Result<S::Ok, S::Error>
    where
        S: serde::Serializer,
    {
        use serde::ser::SerializeStruct;
        let mut len = 0;
        if !self.user.is_empty() {
            len += 1;
        }
        if self.auth_revision != 0 {
            len += 1;
        }
        if !self.fencing_tokens.is_empty() {
            len += 1;
        }
        if !self.retry_id.is_empty() {
            len += 1;
        }
        if self.call.is_some() {
            len += 1;
        }
        let mut struct_ser = serializer.serialize_struct("baton.log.v1.Caller", len)?;
        if !self.user.is_empty() {
            struct_ser.serialize_field("user", &self.user)?;
        }
        if self.auth_revision != 0 {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("authRevision", ToString::to_string(&self.auth_revision).as_str())?;
        }
        if !self.fencing_tokens.is_empty() {
            struct_ser.serialize_field("fencingTokens", &self.fencing_tokens.iter().map(ToString::to_string).collect::<Vec<_>>())?;
        }
        if !self.retry_id.is_empty() {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("retryId", pbjson::private::base64::encode(&self.retry_id).as_str())?;
        }
        if let Some(v) = self.call.as_ref() {
            struct_ser.serialize_field("call", v)?;
        }
        struct_ser.end()
    }
}
impl<'de> serde::Deserialize<'de> for Caller {
    #[allow(deprecated)]
    fn deserialize<D>(deserializer: D) -> std::result::Result<Self, D::Error>
    where
        D: serde::Deserializer<'de>,
    {
        const FIELDS: &[&str] = &[
            "user",
            "auth_revision",
            "authRevision",
            "fencing_tokens",
            "fencingTokens",
            "retry_id",
            "retryId",
            "call",
        ];

        #[allow(clippy::enum_variant_names)]
        enum GeneratedField {
            User,
            AuthRevision,
            FencingTokens,
            RetryId,
            Call,
        }
        impl<'de> serde::Deserialize<'de> for GeneratedField {
            fn deserialize<D>(deserializer: D) -> std::result::Result<GeneratedField, D::Error>
            where
                D: serde::Deserializer<'de>,
            {
                struct GeneratedVisitor;

                impl serde::de::Visitor<'_> for GeneratedVisitor {
                    type Value = GeneratedField;

                    fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                        write!(formatter, "expected one of: {:?}", &FIELDS)
                    }

                    #[allow(unused_variables)]
                    fn visit_str<E>(self, value: &str) -> std::result::Result<GeneratedField, E>
                    where
                        E: serde::de::Error,
                    {
                        match value {
                            "user" => Ok(GeneratedField::User),
                            "authRevision" | "auth_revision" => Ok(GeneratedField::AuthRevision),
                            "fencingTokens" | "fencing_tokens" => Ok(GeneratedField::FencingTokens),
                            "retryId" | "retry_id" => Ok(GeneratedField::RetryId),
                            "call" => Ok(GeneratedField::Call),
                            _ => Err(serde::de::Error::unknown_field(value, FIELDS)),
                        }
                    }
                }
                deserializer.deserialize_identifier(GeneratedVisitor)
            }
        }
        struct GeneratedVisitor;
        impl<'de> serde::de::Visitor<'de> for GeneratedVisitor {
            type Value = Caller;

            fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                formatter.write_str("struct baton.log.v1.Caller")
            }

            fn visit_map<V>(self, mut map_: V) -> std::result::Result<Caller, V::Error>
                where
                    V: serde::de::MapAccess<'de>,
            {
                let mut user__ = None;
                let mut auth_revision__ = None;
                let mut fencing_tokens__ = None;
                let mut retry_id__ = None;
                let mut call__ = None;
                while let Some(k) = map_.next_key()? {
                    match k {
                        GeneratedField::User => {
                            if user__.is_some() {
                                return Err(serde::de::Error::duplicate_field("user"));
                            }
                            user__ = Some(map_.next_value()?);
                        }
                        GeneratedField::AuthRevision => {
                            if auth_revision__.is_some() {
                                return Err(serde::de::Error::duplicate_field("authRevision"));
                            }
                            auth_revision__ = 
                                Some(map_.next_value::<::pbjson::private::NumberDeserialize<_>>()?.0)
                            ;
                        }
                        GeneratedField::FencingTokens => {
                            if fencing_tokens__.is_some() {
                                return Err(serde::de::Error::duplicate_field("fencingTokens"));
                            }
                            fencing_tokens__ = 
                                Some(map_.next_value::<Vec<::pbjson::private::NumberDeserialize<_>>>()?
                                    .into_iter().map(|x| x.0).collect())
                            ;
                        }
                        GeneratedField::RetryId => {
                            if retry_id__.is_some() {
                                return Err(serde::de::Error::duplicate_field("retryId"));
                            }
                            retry_id__ = 
                                Some(map_.next_value::<::pbjson::private::BytesDeserialize<_>>()?.0)
                            ;
                        }
                        GeneratedField::Call => {
                            if call__.is_some() {
                                return Err(serde::de::Error::duplicate_field("call"));
                            }
                            call__ = map_.next_value()?;
                        }
                    }
                }
                Ok(Caller {
                    user: user__.unwrap_or_default(),
                    auth_revision: auth_revision__.unwrap_or_default(),
                    fencing_tokens: fencing_tokens__.unwrap_or_default(),
                    retry_id: retry_id__.unwrap_or_default(),
                    call: call__,
                })
            }
        }
        deserializer.deserialize_struct("baton.log.v1.Caller", FIELDS, GeneratedVisitor)
    }
}
impl serde::Serialize for Command {
    #[allow(deprecated)]
    fn serialize<S>(&self, serializer: S) -> std::result::Result<S::Ok, S::Error>
    where
        S: serde::Serializer,
    {
        use serde::ser::SerializeStruct;
        let mut len = 0;
        if self.origin != 0 {
            len += 1;
        }
        if self.request_id != 0 {
            len += 1;
        }
        if self.level != 0 {
            len += 1;
        }
        if self.caller.is_some() {
            len += 1;
        }
        if self.time != 0 {
            len += 1;
        }
        if self.uses_reserve {
            len += 1;
        }
        if !self.batch.is_empty() {
            len += 1;
        }
        if self.op.is_some() {
            len += 1;
        }
        let mut struct_ser = serializer.serialize_struct("baton.log.v1.Command", len)?;
        if self.origin != 0 {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("origin", ToString::to_string(&self.origin).as_str())?;
        }
        if self.request_id != 0 {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("requestId", ToString::to_string(&self.request_id).as_str())?;
        }
        if self.level != 0 {
            struct_ser.serialize_field("level", &self.level)?;
        }
        if let Some(v) = self.caller.as_ref() {
            struct_ser.serialize_field("caller", v)?;
        }
        if self.time != 0 {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("time", ToString::to_string(&self.time).as_str())?;
        }
        if self.uses_reserve {
            struct_ser.serialize_field("usesReserve", &self.uses_reserve)?;
        }
        if !self.batch.is_empty() {
            struct_ser.serialize_field("batch", &self.batch)?;
        }
        if let Some(v) = self.op.as_ref() {
            match v {
                command::Op::Put(v) => {
                    struct_ser.serialize_field("put", v)?;
                }
                command::Op::DeleteRange(v) => {
                    struct_ser.serialize_field("deleteRange", v)?;
                }
                command::Op::Txn(v) => {
                    struct_ser.serialize_field("txn", v)?;
                }
                command::Op::Compact(v) => {
                    struct_ser.serialize_field("compact", v)?;
                }
                command::Op::LeaseGrant(v) => {
                    struct_ser.serialize_field("leaseGrant", v)?;
                }
                command::Op::LeaseRevoke(v) => {
                    struct_ser.serialize_field("leaseRevoke", v)?;
                }
                command::Op::Alarm(v) => {
                    struct_ser.serialize_field("alarm", v)?;
                }
                command::Op::Publish(v) => {
                    struct_ser.serialize_field("publish", v)?;
                }
                command::Op::Expire(v) => {
                    struct_ser.serialize_field("expire", v)?;
                }
                command::Op::BeginStateHash(v) => {
                    struct_ser.serialize_field("beginStateHash", v)?;
                }
                command::Op::AuthEnable(v) => {
                    struct_ser.serialize_field("authEnable", v)?;
                }
                command::Op::AuthDisable(v) => {
                    struct_ser.serialize_field("authDisable", v)?;
                }
                command::Op::UserAdd(v) => {
                    struct_ser.serialize_field("userAdd", v)?;
                }
                command::Op::UserDelete(v) => {
                    struct_ser.serialize_field("userDelete", v)?;
                }
                command::Op::UserChangePassword(v) => {
                    struct_ser.serialize_field("userChangePassword", v)?;
                }
                command::Op::UserGrantRole(v) => {
                    struct_ser.serialize_field("userGrantRole", v)?;
                }
                command::Op::UserRevokeRole(v) => {
                    struct_ser.serialize_field("userRevokeRole", v)?;
                }
                command::Op::RoleAdd(v) => {
                    struct_ser.serialize_field("roleAdd", v)?;
                }
                command::Op::RoleDelete(v) => {
                    struct_ser.serialize_field("roleDelete", v)?;
                }
                command::Op::RoleGrantPermission(v) => {
                    struct_ser.serialize_field("roleGrantPermission", v)?;
                }
                command::Op::RoleRevokePermission(v) => {
                    struct_ser.serialize_field("roleRevokePermission", v)?;
                }
                command::Op::AssignToken(v) => {
                    struct_ser.serialize_field("assignToken", v)?;
                }
                command::Op::DataDiffers(v) => {
                    struct_ser.serialize_field("dataDiffers", v)?;
                }
                command::Op::V2Change(v) => {
                    struct_ser.serialize_field("v2Change", v)?;
                }
                command::Op::V2Expire(v) => {
                    struct_ser.serialize_field("v2Expire", v)?;
                }
                command::Op::AddGuard(v) => {
                    struct_ser.serialize_field("addGuard", v)?;
                }
                command::Op::RemoveGuard(v) => {
                    struct_ser.serialize_field("removeGuard", v)?;
                }
                command::Op::GrantLease(v) => {
                    struct_ser.serialize_field("grantLease", v)?;
                }
                command::Op::KeepHistory(v) => {
                    struct_ser.serialize_field("keepHistory", v)?;
                }
                command::Op::EndLeases(v) => {
                    struct_ser.serialize_field("endLeases", v)?;
                }
                command::Op::BumpRevision(v) => {
                    struct_ser.serialize_field("bumpRevision", v)?;
                }
                command::Op::Invalidate(v) => {
                    struct_ser.serialize_field("invalidate", v)?;
                }
                command::Op::SetQuota(v) => {
                    struct_ser.serialize_field("setQuota", v)?;
                }
                command::Op::RemoveQuota(v) => {
                    struct_ser.serialize_field("removeQuota", v)?;
                }
                command::Op::QueueStep(v) => {
                    struct_ser.serialize_field("queueStep", v)?;
                }
                command::Op::BindSession(v) => {
                    struct_ser.serialize_field("bindSession", v)?;
                }
                command::Op::AddToCounter(v) => {
                    struct_ser.serialize_field("addToCounter", v)?;
                }
                command::Op::OpenSession(v) => {
                    struct_ser.serialize_field("openSession", v)?;
                }
                command::Op::AcquireHold(v) => {
                    struct_ser.serialize_field("acquireHold", v)?;
                }
                command::Op::ReleaseHold(v) => {
                    struct_ser.serialize_field("releaseHold", v)?;
                }
            }
        }
        struct_ser.end()
    }
}
impl<'de> serde::Deserialize<'de> for Command {
    #[allow(deprecated)]
    fn deserialize<D>(deserializer: D) -> std::result::Result<Self, D::Error>
    where
        D: serde::Deserializer<'de>,
    {
        const FIELDS: &[&str] = &[
            "origin",
            "request_id",
            "requestId",
            "level",
            "caller",
            "time",
            "uses_reserve",
            "usesReserve",
            "batch",
            "put",
            "delete_range",
            "deleteRange",
            "txn",
            "compact",
            "lease_grant",
            "leaseGrant",
            "lease_revoke",
            "leaseRevoke",
            "alarm",
            "publish",
            "expire",
            "begin_state_hash",
            "beginStateHash",
            "auth_enable",
            "authEnable",
            "auth_disable",
            "authDisable",
            "user_add",
            "userAdd",
            "user_delete",
            "userDelete",
            "user_change_password",
            "userChangePassword",
            "user_grant_role",
            "userGrantRole",
            "user_revoke_role",
            "userRevokeRole",
            "role_add",
            "roleAdd",
            "role_delete",
            "roleDelete",
            "role_grant_permission",
            "roleGrantPermission",
            "role_revoke_permission",
            "roleRevokePermission",
            "assign_token",
            "assignToken",
            "data_differs",
            "dataDiffers",
            "v2_change",
            "v2Change",
            "v2_expire",
            "v2Expire",
            "add_guard",
            "addGuard",
            "remove_guard",
            "removeGuard",
            "grant_lease",
            "grantLease",
            "keep_history",
            "keepHistory",
            "end_leases",
            "endLeases",
            "bump_revision",
            "bumpRevision",
            "invalidate",
            "set_quota",
            "setQuota",
            "remove_quota",
            "removeQuota",
            "queue_step",
            "queueStep",
            "bind_session",
            "bindSession",
            "add_to_counter",
            "addToCounter",
            "open_session",
            "openSession",
            "acquire_hold",
            "acquireHold",
            "release_hold",
            "releaseHold",
        ];

        #[allow(clippy::enum_variant_names)]
        enum GeneratedField {
            Origin,
            RequestId,
            Level,
            Caller,
            Time,
            UsesReserve,
            Batch,
            Put,
            DeleteRange,
            Txn,
            Compact,
            LeaseGrant,
            LeaseRevoke,
            Alarm,
            Publish,
            Expire,
            BeginStateHash,
            AuthEnable,
            AuthDisable,
            UserAdd,
            UserDelete,
            UserChangePassword,
            UserGrantRole,
            UserRevokeRole,
            RoleAdd,
            RoleDelete,
            RoleGrantPermission,
            RoleRevokePermission,
            AssignToken,
            DataDiffers,
            V2Change,
            V2Expire,
            AddGuard,
            RemoveGuard,
            GrantLease,
            KeepHistory,
            EndLeases,
            BumpRevision,
            Invalidate,
            SetQuota,
            RemoveQuota,
            QueueStep,
            BindSession,
            AddToCounter,
            OpenSession,
            AcquireHold,
            ReleaseHold,
        }
        impl<'de> serde::Deserialize<'de> for GeneratedField {
            fn deserialize<D>(deserializer: D) -> std::result::Result<GeneratedField, D::Error>
            where
                D: serde::Deserializer<'de>,
            {
                struct GeneratedVisitor;

                impl serde::de::Visitor<'_> for GeneratedVisitor {
                    type Value = GeneratedField;

                    fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                        write!(formatter, "expected one of: {:?}", &FIELDS)
                    }

                    #[allow(unused_variables)]
                    fn visit_str<E>(self, value: &str) -> std::result::Result<GeneratedField, E>
                    where
                        E: serde::de::Error,
                    {
                        match value {
                            "origin" => Ok(GeneratedField::Origin),
                            "requestId" | "request_id" => Ok(GeneratedField::RequestId),
                            "level" => Ok(GeneratedField::Level),
                            "caller" => Ok(GeneratedField::Caller),
                            "time" => Ok(GeneratedField::Time),
                            "usesReserve" | "uses_reserve" => Ok(GeneratedField::UsesReserve),
                            "batch" => Ok(GeneratedField::Batch),
                            "put" => Ok(GeneratedField::Put),
                            "deleteRange" | "delete_range" => Ok(GeneratedField::DeleteRange),
                            "txn" => Ok(GeneratedField::Txn),
                            "compact" => Ok(GeneratedField::Compact),
                            "leaseGrant" | "lease_grant" => Ok(GeneratedField::LeaseGrant),
                            "leaseRevoke" | "lease_revoke" => Ok(GeneratedField::LeaseRevoke),
                            "alarm" => Ok(GeneratedField::Alarm),
                            "publish" => Ok(GeneratedField::Publish),
                            "expire" => Ok(GeneratedField::Expire),
                            "beginStateHash" | "begin_state_hash" => Ok(GeneratedField::BeginStateHash),
                            "authEnable" | "auth_enable" => Ok(GeneratedField::AuthEnable),
                            "authDisable" | "auth_disable" => Ok(GeneratedField::AuthDisable),
                            "userAdd" | "user_add" => Ok(GeneratedField::UserAdd),
                            "userDelete" | "user_delete" => Ok(GeneratedField::UserDelete),
                            "userChangePassword" | "user_change_password" => Ok(GeneratedField::UserChangePassword),
                            "userGrantRole" | "user_grant_role" => Ok(GeneratedField::UserGrantRole),
                            "userRevokeRole" | "user_revoke_role" => Ok(GeneratedField::UserRevokeRole),
                            "roleAdd" | "role_add" => Ok(GeneratedField::RoleAdd),
                            "roleDelete" | "role_delete" => Ok(GeneratedField::RoleDelete),
                            "roleGrantPermission" | "role_grant_permission" => Ok(GeneratedField::RoleGrantPermission),
                            "roleRevokePermission" | "role_revoke_permission" => Ok(GeneratedField::RoleRevokePermission),
                            "assignToken" | "assign_token" => Ok(GeneratedField::AssignToken),
                            "dataDiffers" | "data_differs" => Ok(GeneratedField::DataDiffers),
                            "v2Change" | "v2_change" => Ok(GeneratedField::V2Change),
                            "v2Expire" | "v2_expire" => Ok(GeneratedField::V2Expire),
                            "addGuard" | "add_guard" => Ok(GeneratedField::AddGuard),
                            "removeGuard" | "remove_guard" => Ok(GeneratedField::RemoveGuard),
                            "grantLease" | "grant_lease" => Ok(GeneratedField::GrantLease),
                            "keepHistory" | "keep_history" => Ok(GeneratedField::KeepHistory),
                            "endLeases" | "end_leases" => Ok(GeneratedField::EndLeases),
                            "bumpRevision" | "bump_revision" => Ok(GeneratedField::BumpRevision),
                            "invalidate" => Ok(GeneratedField::Invalidate),
                            "setQuota" | "set_quota" => Ok(GeneratedField::SetQuota),
                            "removeQuota" | "remove_quota" => Ok(GeneratedField::RemoveQuota),
                            "queueStep" | "queue_step" => Ok(GeneratedField::QueueStep),
                            "bindSession" | "bind_session" => Ok(GeneratedField::BindSession),
                            "addToCounter" | "add_to_counter" => Ok(GeneratedField::AddToCounter),
                            "openSession" | "open_session" => Ok(GeneratedField::OpenSession),
                            "acquireHold" | "acquire_hold" => Ok(GeneratedField::AcquireHold),
                            "releaseHold" | "release_hold" => Ok(GeneratedField::ReleaseHold),
                            _ => Err(serde::de::Error::unknown_field(value, FIELDS)),
                        }
                    }
                }
                deserializer.deserialize_identifier(GeneratedVisitor)
            }
        }
        struct GeneratedVisitor;
        impl<'de> serde::de::Visitor<'de> for GeneratedVisitor {
            type Value = Command;

            fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                formatter.write_str("struct baton.log.v1.Command")
            }

            fn visit_map<V>(self, mut map_: V) -> std::result::Result<Command, V::Error>
                where
                    V: serde::de::MapAccess<'de>,
            {
                let mut origin__ = None;
                let mut request_id__ = None;
                let mut level__ = None;
                let mut caller__ = None;
                let mut time__ = None;
                let mut uses_reserve__ = None;
                let mut batch__ = None;
                let mut op__ = None;
                while let Some(k) = map_.next_key()? {
                    match k {
                        GeneratedField::Origin => {
                            if origin__.is_some() {
                                return Err(serde::de::Error::duplicate_field("origin"));
                            }
                            origin__ = 
                                Some(map_.next_value::<::pbjson::private::NumberDeserialize<_>>()?.0)
                            ;
                        }
                        GeneratedField::RequestId => {
                            if request_id__.is_some() {
                                return Err(serde::de::Error::duplicate_field("requestId"));
                            }
                            request_id__ = 
                                Some(map_.next_value::<::pbjson::private::NumberDeserialize<_>>()?.0)
                            ;
                        }
                        GeneratedField::Level => {
                            if level__.is_some() {
                                return Err(serde::de::Error::duplicate_field("level"));
                            }
                            level__ = 
                                Some(map_.next_value::<::pbjson::private::NumberDeserialize<_>>()?.0)
                            ;
                        }
                        GeneratedField::Caller => {
                            if caller__.is_some() {
                                return Err(serde::de::Error::duplicate_field("caller"));
                            }
                            caller__ = map_.next_value()?;
                        }
                        GeneratedField::Time => {
                            if time__.is_some() {
                                return Err(serde::de::Error::duplicate_field("time"));
                            }
                            time__ = 
                                Some(map_.next_value::<::pbjson::private::NumberDeserialize<_>>()?.0)
                            ;
                        }
                        GeneratedField::UsesReserve => {
                            if uses_reserve__.is_some() {
                                return Err(serde::de::Error::duplicate_field("usesReserve"));
                            }
                            uses_reserve__ = Some(map_.next_value()?);
                        }
                        GeneratedField::Batch => {
                            if batch__.is_some() {
                                return Err(serde::de::Error::duplicate_field("batch"));
                            }
                            batch__ = Some(map_.next_value()?);
                        }
                        GeneratedField::Put => {
                            if op__.is_some() {
                                return Err(serde::de::Error::duplicate_field("put"));
                            }
                            op__ = map_.next_value::<::std::option::Option<_>>()?.map(command::Op::Put)
;
                        }
                        GeneratedField::DeleteRange => {
                            if op__.is_some() {
                                return Err(serde::de::Error::duplicate_field("deleteRange"));
                            }
                            op__ = map_.next_value::<::std::option::Option<_>>()?.map(command::Op::DeleteRange)
;
                        }
                        GeneratedField::Txn => {
                            if op__.is_some() {
                                return Err(serde::de::Error::duplicate_field("txn"));
                            }
                            op__ = map_.next_value::<::std::option::Option<_>>()?.map(command::Op::Txn)
;
                        }
                        GeneratedField::Compact => {
                            if op__.is_some() {
                                return Err(serde::de::Error::duplicate_field("compact"));
                            }
                            op__ = map_.next_value::<::std::option::Option<_>>()?.map(command::Op::Compact)
;
                        }
                        GeneratedField::LeaseGrant => {
                            if op__.is_some() {
                                return Err(serde::de::Error::duplicate_field("leaseGrant"));
                            }
                            op__ = map_.next_value::<::std::option::Option<_>>()?.map(command::Op::LeaseGrant)
;
                        }
                        GeneratedField::LeaseRevoke => {
                            if op__.is_some() {
                                return Err(serde::de::Error::duplicate_field("leaseRevoke"));
                            }
                            op__ = map_.next_value::<::std::option::Option<_>>()?.map(command::Op::LeaseRevoke)
;
                        }
                        GeneratedField::Alarm => {
                            if op__.is_some() {
                                return Err(serde::de::Error::duplicate_field("alarm"));
                            }
                            op__ = map_.next_value::<::std::option::Option<_>>()?.map(command::Op::Alarm)
;
                        }
                        GeneratedField::Publish => {
                            if op__.is_some() {
                                return Err(serde::de::Error::duplicate_field("publish"));
                            }
                            op__ = map_.next_value::<::std::option::Option<_>>()?.map(command::Op::Publish)
;
                        }
                        GeneratedField::Expire => {
                            if op__.is_some() {
                                return Err(serde::de::Error::duplicate_field("expire"));
                            }
                            op__ = map_.next_value::<::std::option::Option<_>>()?.map(command::Op::Expire)
;
                        }
                        GeneratedField::BeginStateHash => {
                            if op__.is_some() {
                                return Err(serde::de::Error::duplicate_field("beginStateHash"));
                            }
                            op__ = map_.next_value::<::std::option::Option<_>>()?.map(command::Op::BeginStateHash)
;
                        }
                        GeneratedField::AuthEnable => {
                            if op__.is_some() {
                                return Err(serde::de::Error::duplicate_field("authEnable"));
                            }
                            op__ = map_.next_value::<::std::option::Option<_>>()?.map(command::Op::AuthEnable)
;
                        }
                        GeneratedField::AuthDisable => {
                            if op__.is_some() {
                                return Err(serde::de::Error::duplicate_field("authDisable"));
                            }
                            op__ = map_.next_value::<::std::option::Option<_>>()?.map(command::Op::AuthDisable)
;
                        }
                        GeneratedField::UserAdd => {
                            if op__.is_some() {
                                return Err(serde::de::Error::duplicate_field("userAdd"));
                            }
                            op__ = map_.next_value::<::std::option::Option<_>>()?.map(command::Op::UserAdd)
;
                        }
                        GeneratedField::UserDelete => {
                            if op__.is_some() {
                                return Err(serde::de::Error::duplicate_field("userDelete"));
                            }
                            op__ = map_.next_value::<::std::option::Option<_>>()?.map(command::Op::UserDelete)
;
                        }
                        GeneratedField::UserChangePassword => {
                            if op__.is_some() {
                                return Err(serde::de::Error::duplicate_field("userChangePassword"));
                            }
                            op__ = map_.next_value::<::std::option::Option<_>>()?.map(command::Op::UserChangePassword)
;
                        }
                        GeneratedField::UserGrantRole => {
                            if op__.is_some() {
                                return Err(serde::de::Error::duplicate_field("userGrantRole"));
                            }
                            op__ = map_.next_value::<::std::option::Option<_>>()?.map(command::Op::UserGrantRole)
;
                        }
                        GeneratedField::UserRevokeRole => {
                            if op__.is_some() {
                                return Err(serde::de::Error::duplicate_field("userRevokeRole"));
                            }
                            op__ = map_.next_value::<::std::option::Option<_>>()?.map(command::Op::UserRevokeRole)
;
                        }
                        GeneratedField::RoleAdd => {
                            if op__.is_some() {
                                return Err(serde::de::Error::duplicate_field("roleAdd"));
                            }
                            op__ = map_.next_value::<::std::option::Option<_>>()?.map(command::Op::RoleAdd)
;
                        }
                        GeneratedField::RoleDelete => {
                            if op__.is_some() {
                                return Err(serde::de::Error::duplicate_field("roleDelete"));
                            }
                            op__ = map_.next_value::<::std::option::Option<_>>()?.map(command::Op::RoleDelete)
;
                        }
                        GeneratedField::RoleGrantPermission => {
                            if op__.is_some() {
                                return Err(serde::de::Error::duplicate_field("roleGrantPermission"));
                            }
                            op__ = map_.next_value::<::std::option::Option<_>>()?.map(command::Op::RoleGrantPermission)
;
                        }
                        GeneratedField::RoleRevokePermission => {
                            if op__.is_some() {
                                return Err(serde::de::Error::duplicate_field("roleRevokePermission"));
                            }
                            op__ = map_.next_value::<::std::option::Option<_>>()?.map(command::Op::RoleRevokePermission)
;
                        }
                        GeneratedField::AssignToken => {
                            if op__.is_some() {
                                return Err(serde::de::Error::duplicate_field("assignToken"));
                            }
                            op__ = map_.next_value::<::std::option::Option<_>>()?.map(command::Op::AssignToken)
;
                        }
                        GeneratedField::DataDiffers => {
                            if op__.is_some() {
                                return Err(serde::de::Error::duplicate_field("dataDiffers"));
                            }
                            op__ = map_.next_value::<::std::option::Option<_>>()?.map(command::Op::DataDiffers)
;
                        }
                        GeneratedField::V2Change => {
                            if op__.is_some() {
                                return Err(serde::de::Error::duplicate_field("v2Change"));
                            }
                            op__ = map_.next_value::<::std::option::Option<_>>()?.map(command::Op::V2Change)
;
                        }
                        GeneratedField::V2Expire => {
                            if op__.is_some() {
                                return Err(serde::de::Error::duplicate_field("v2Expire"));
                            }
                            op__ = map_.next_value::<::std::option::Option<_>>()?.map(command::Op::V2Expire)
;
                        }
                        GeneratedField::AddGuard => {
                            if op__.is_some() {
                                return Err(serde::de::Error::duplicate_field("addGuard"));
                            }
                            op__ = map_.next_value::<::std::option::Option<_>>()?.map(command::Op::AddGuard)
;
                        }
                        GeneratedField::RemoveGuard => {
                            if op__.is_some() {
                                return Err(serde::de::Error::duplicate_field("removeGuard"));
                            }
                            op__ = map_.next_value::<::std::option::Option<_>>()?.map(command::Op::RemoveGuard)
;
                        }
                        GeneratedField::GrantLease => {
                            if op__.is_some() {
                                return Err(serde::de::Error::duplicate_field("grantLease"));
                            }
                            op__ = map_.next_value::<::std::option::Option<_>>()?.map(command::Op::GrantLease)
;
                        }
                        GeneratedField::KeepHistory => {
                            if op__.is_some() {
                                return Err(serde::de::Error::duplicate_field("keepHistory"));
                            }
                            op__ = map_.next_value::<::std::option::Option<_>>()?.map(command::Op::KeepHistory)
;
                        }
                        GeneratedField::EndLeases => {
                            if op__.is_some() {
                                return Err(serde::de::Error::duplicate_field("endLeases"));
                            }
                            op__ = map_.next_value::<::std::option::Option<_>>()?.map(command::Op::EndLeases)
;
                        }
                        GeneratedField::BumpRevision => {
                            if op__.is_some() {
                                return Err(serde::de::Error::duplicate_field("bumpRevision"));
                            }
                            op__ = map_.next_value::<::std::option::Option<_>>()?.map(command::Op::BumpRevision)
;
                        }
                        GeneratedField::Invalidate => {
                            if op__.is_some() {
                                return Err(serde::de::Error::duplicate_field("invalidate"));
                            }
                            op__ = map_.next_value::<::std::option::Option<_>>()?.map(command::Op::Invalidate)
;
                        }
                        GeneratedField::SetQuota => {
                            if op__.is_some() {
                                return Err(serde::de::Error::duplicate_field("setQuota"));
                            }
                            op__ = map_.next_value::<::std::option::Option<_>>()?.map(command::Op::SetQuota)
;
                        }
                        GeneratedField::RemoveQuota => {
                            if op__.is_some() {
                                return Err(serde::de::Error::duplicate_field("removeQuota"));
                            }
                            op__ = map_.next_value::<::std::option::Option<_>>()?.map(command::Op::RemoveQuota)
;
                        }
                        GeneratedField::QueueStep => {
                            if op__.is_some() {
                                return Err(serde::de::Error::duplicate_field("queueStep"));
                            }
                            op__ = map_.next_value::<::std::option::Option<_>>()?.map(command::Op::QueueStep)
;
                        }
                        GeneratedField::BindSession => {
                            if op__.is_some() {
                                return Err(serde::de::Error::duplicate_field("bindSession"));
                            }
                            op__ = map_.next_value::<::std::option::Option<_>>()?.map(command::Op::BindSession)
;
                        }
                        GeneratedField::AddToCounter => {
                            if op__.is_some() {
                                return Err(serde::de::Error::duplicate_field("addToCounter"));
                            }
                            op__ = map_.next_value::<::std::option::Option<_>>()?.map(command::Op::AddToCounter)
;
                        }
                        GeneratedField::OpenSession => {
                            if op__.is_some() {
                                return Err(serde::de::Error::duplicate_field("openSession"));
                            }
                            op__ = map_.next_value::<::std::option::Option<_>>()?.map(command::Op::OpenSession)
;
                        }
                        GeneratedField::AcquireHold => {
                            if op__.is_some() {
                                return Err(serde::de::Error::duplicate_field("acquireHold"));
                            }
                            op__ = map_.next_value::<::std::option::Option<_>>()?.map(command::Op::AcquireHold)
;
                        }
                        GeneratedField::ReleaseHold => {
                            if op__.is_some() {
                                return Err(serde::de::Error::duplicate_field("releaseHold"));
                            }
                            op__ = map_.next_value::<::std::option::Option<_>>()?.map(command::Op::ReleaseHold)
;
                        }
                    }
                }
                Ok(Command {
                    origin: origin__.unwrap_or_default(),
                    request_id: request_id__.unwrap_or_default(),
                    level: level__.unwrap_or_default(),
                    caller: caller__,
                    time: time__.unwrap_or_default(),
                    uses_reserve: uses_reserve__.unwrap_or_default(),
                    batch: batch__.unwrap_or_default(),
                    op: op__,
                })
            }
        }
        deserializer.deserialize_struct("baton.log.v1.Command", FIELDS, GeneratedVisitor)
    }
}
impl serde::Serialize for CompareState {
    #[allow(deprecated)]
    fn serialize<S>(&self, serializer: S) -> std::result::Result<S::Ok, S::Error>
    where
        S: serde::Serializer,
    {
        use serde::ser::SerializeStruct;
        let mut len = 0;
        if self.restart_hash {
            len += 1;
        }
        let mut struct_ser = serializer.serialize_struct("baton.log.v1.CompareState", len)?;
        if self.restart_hash {
            struct_ser.serialize_field("restartHash", &self.restart_hash)?;
        }
        struct_ser.end()
    }
}
impl<'de> serde::Deserialize<'de> for CompareState {
    #[allow(deprecated)]
    fn deserialize<D>(deserializer: D) -> std::result::Result<Self, D::Error>
    where
        D: serde::Deserializer<'de>,
    {
        const FIELDS: &[&str] = &[
            "restart_hash",
            "restartHash",
        ];

        #[allow(clippy::enum_variant_names)]
        enum GeneratedField {
            RestartHash,
        }
        impl<'de> serde::Deserialize<'de> for GeneratedField {
            fn deserialize<D>(deserializer: D) -> std::result::Result<GeneratedField, D::Error>
            where
                D: serde::Deserializer<'de>,
            {
                struct GeneratedVisitor;

                impl serde::de::Visitor<'_> for GeneratedVisitor {
                    type Value = GeneratedField;

                    fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                        write!(formatter, "expected one of: {:?}", &FIELDS)
                    }

                    #[allow(unused_variables)]
                    fn visit_str<E>(self, value: &str) -> std::result::Result<GeneratedField, E>
                    where
                        E: serde::de::Error,
                    {
                        match value {
                            "restartHash" | "restart_hash" => Ok(GeneratedField::RestartHash),
                            _ => Err(serde::de::Error::unknown_field(value, FIELDS)),
                        }
                    }
                }
                deserializer.deserialize_identifier(GeneratedVisitor)
            }
        }
        struct GeneratedVisitor;
        impl<'de> serde::de::Visitor<'de> for GeneratedVisitor {
            type Value = CompareState;

            fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                formatter.write_str("struct baton.log.v1.CompareState")
            }

            fn visit_map<V>(self, mut map_: V) -> std::result::Result<CompareState, V::Error>
                where
                    V: serde::de::MapAccess<'de>,
            {
                let mut restart_hash__ = None;
                while let Some(k) = map_.next_key()? {
                    match k {
                        GeneratedField::RestartHash => {
                            if restart_hash__.is_some() {
                                return Err(serde::de::Error::duplicate_field("restartHash"));
                            }
                            restart_hash__ = Some(map_.next_value()?);
                        }
                    }
                }
                Ok(CompareState {
                    restart_hash: restart_hash__.unwrap_or_default(),
                })
            }
        }
        deserializer.deserialize_struct("baton.log.v1.CompareState", FIELDS, GeneratedVisitor)
    }
}
impl serde::Serialize for DataDiffers {
    #[allow(deprecated)]
    fn serialize<S>(&self, serializer: S) -> std::result::Result<S::Ok, S::Error>
    where
        S: serde::Serializer,
    {
        use serde::ser::SerializeStruct;
        let mut len = 0;
        if self.member_id != 0 {
            len += 1;
        }
        if self.bump_revision_by != 0 {
            len += 1;
        }
        let mut struct_ser = serializer.serialize_struct("baton.log.v1.DataDiffers", len)?;
        if self.member_id != 0 {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("memberId", ToString::to_string(&self.member_id).as_str())?;
        }
        if self.bump_revision_by != 0 {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("bumpRevisionBy", ToString::to_string(&self.bump_revision_by).as_str())?;
        }
        struct_ser.end()
    }
}
impl<'de> serde::Deserialize<'de> for DataDiffers {
    #[allow(deprecated)]
    fn deserialize<D>(deserializer: D) -> std::result::Result<Self, D::Error>
    where
        D: serde::Deserializer<'de>,
    {
        const FIELDS: &[&str] = &[
            "member_id",
            "memberId",
            "bump_revision_by",
            "bumpRevisionBy",
        ];

        #[allow(clippy::enum_variant_names)]
        enum GeneratedField {
            MemberId,
            BumpRevisionBy,
        }
        impl<'de> serde::Deserialize<'de> for GeneratedField {
            fn deserialize<D>(deserializer: D) -> std::result::Result<GeneratedField, D::Error>
            where
                D: serde::Deserializer<'de>,
            {
                struct GeneratedVisitor;

                impl serde::de::Visitor<'_> for GeneratedVisitor {
                    type Value = GeneratedField;

                    fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                        write!(formatter, "expected one of: {:?}", &FIELDS)
                    }

                    #[allow(unused_variables)]
                    fn visit_str<E>(self, value: &str) -> std::result::Result<GeneratedField, E>
                    where
                        E: serde::de::Error,
                    {
                        match value {
                            "memberId" | "member_id" => Ok(GeneratedField::MemberId),
                            "bumpRevisionBy" | "bump_revision_by" => Ok(GeneratedField::BumpRevisionBy),
                            _ => Err(serde::de::Error::unknown_field(value, FIELDS)),
                        }
                    }
                }
                deserializer.deserialize_identifier(GeneratedVisitor)
            }
        }
        struct GeneratedVisitor;
        impl<'de> serde::de::Visitor<'de> for GeneratedVisitor {
            type Value = DataDiffers;

            fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                formatter.write_str("struct baton.log.v1.DataDiffers")
            }

            fn visit_map<V>(self, mut map_: V) -> std::result::Result<DataDiffers, V::Error>
                where
                    V: serde::de::MapAccess<'de>,
            {
                let mut member_id__ = None;
                let mut bump_revision_by__ = None;
                while let Some(k) = map_.next_key()? {
                    match k {
                        GeneratedField::MemberId => {
                            if member_id__.is_some() {
                                return Err(serde::de::Error::duplicate_field("memberId"));
                            }
                            member_id__ = 
                                Some(map_.next_value::<::pbjson::private::NumberDeserialize<_>>()?.0)
                            ;
                        }
                        GeneratedField::BumpRevisionBy => {
                            if bump_revision_by__.is_some() {
                                return Err(serde::de::Error::duplicate_field("bumpRevisionBy"));
                            }
                            bump_revision_by__ = 
                                Some(map_.next_value::<::pbjson::private::NumberDeserialize<_>>()?.0)
                            ;
                        }
                    }
                }
                Ok(DataDiffers {
                    member_id: member_id__.unwrap_or_default(),
                    bump_revision_by: bump_revision_by__.unwrap_or_default(),
                })
            }
        }
        deserializer.deserialize_struct("baton.log.v1.DataDiffers", FIELDS, GeneratedVisitor)
    }
}
impl serde::Serialize for EndLeases {
    #[allow(deprecated)]
    fn serialize<S>(&self, serializer: S) -> std::result::Result<S::Ok, S::Error>
    where
        S: serde::Serializer,
    {
        use serde::ser::SerializeStruct;
        let mut len = 0;
        if !self.leases.is_empty() {
            len += 1;
        }
        let mut struct_ser = serializer.serialize_struct("baton.log.v1.EndLeases", len)?;
        if !self.leases.is_empty() {
            struct_ser.serialize_field("leases", &self.leases)?;
        }
        struct_ser.end()
    }
}
impl<'de> serde::Deserialize<'de> for EndLeases {
    #[allow(deprecated)]
    fn deserialize<D>(deserializer: D) -> std::result::Result<Self, D::Error>
    where
        D: serde::Deserializer<'de>,
    {
        const FIELDS: &[&str] = &[
            "leases",
        ];

        #[allow(clippy::enum_variant_names)]
        enum GeneratedField {
            Leases,
        }
        impl<'de> serde::Deserialize<'de> for GeneratedField {
            fn deserialize<D>(deserializer: D) -> std::result::Result<GeneratedField, D::Error>
            where
                D: serde::Deserializer<'de>,
            {
                struct GeneratedVisitor;

                impl serde::de::Visitor<'_> for GeneratedVisitor {
                    type Value = GeneratedField;

                    fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                        write!(formatter, "expected one of: {:?}", &FIELDS)
                    }

                    #[allow(unused_variables)]
                    fn visit_str<E>(self, value: &str) -> std::result::Result<GeneratedField, E>
                    where
                        E: serde::de::Error,
                    {
                        match value {
                            "leases" => Ok(GeneratedField::Leases),
                            _ => Err(serde::de::Error::unknown_field(value, FIELDS)),
                        }
                    }
                }
                deserializer.deserialize_identifier(GeneratedVisitor)
            }
        }
        struct GeneratedVisitor;
        impl<'de> serde::de::Visitor<'de> for GeneratedVisitor {
            type Value = EndLeases;

            fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                formatter.write_str("struct baton.log.v1.EndLeases")
            }

            fn visit_map<V>(self, mut map_: V) -> std::result::Result<EndLeases, V::Error>
                where
                    V: serde::de::MapAccess<'de>,
            {
                let mut leases__ = None;
                while let Some(k) = map_.next_key()? {
                    match k {
                        GeneratedField::Leases => {
                            if leases__.is_some() {
                                return Err(serde::de::Error::duplicate_field("leases"));
                            }
                            leases__ = Some(map_.next_value()?);
                        }
                    }
                }
                Ok(EndLeases {
                    leases: leases__.unwrap_or_default(),
                })
            }
        }
        deserializer.deserialize_struct("baton.log.v1.EndLeases", FIELDS, GeneratedVisitor)
    }
}
impl serde::Serialize for EndedLease {
    #[allow(deprecated)]
    fn serialize<S>(&self, serializer: S) -> std::result::Result<S::Ok, S::Error>
    where
        S: serde::Serializer,
    {
        use serde::ser::SerializeStruct;
        let mut len = 0;
        if self.id != 0 {
            len += 1;
        }
        if !self.keys.is_empty() {
            len += 1;
        }
        let mut struct_ser = serializer.serialize_struct("baton.log.v1.EndedLease", len)?;
        if self.id != 0 {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("id", ToString::to_string(&self.id).as_str())?;
        }
        if !self.keys.is_empty() {
            struct_ser.serialize_field("keys", &self.keys.iter().map(pbjson::private::base64::encode).collect::<Vec<_>>())?;
        }
        struct_ser.end()
    }
}
impl<'de> serde::Deserialize<'de> for EndedLease {
    #[allow(deprecated)]
    fn deserialize<D>(deserializer: D) -> std::result::Result<Self, D::Error>
    where
        D: serde::Deserializer<'de>,
    {
        const FIELDS: &[&str] = &[
            "id",
            "keys",
        ];

        #[allow(clippy::enum_variant_names)]
        enum GeneratedField {
            Id,
            Keys,
        }
        impl<'de> serde::Deserialize<'de> for GeneratedField {
            fn deserialize<D>(deserializer: D) -> std::result::Result<GeneratedField, D::Error>
            where
                D: serde::Deserializer<'de>,
            {
                struct GeneratedVisitor;

                impl serde::de::Visitor<'_> for GeneratedVisitor {
                    type Value = GeneratedField;

                    fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                        write!(formatter, "expected one of: {:?}", &FIELDS)
                    }

                    #[allow(unused_variables)]
                    fn visit_str<E>(self, value: &str) -> std::result::Result<GeneratedField, E>
                    where
                        E: serde::de::Error,
                    {
                        match value {
                            "id" => Ok(GeneratedField::Id),
                            "keys" => Ok(GeneratedField::Keys),
                            _ => Err(serde::de::Error::unknown_field(value, FIELDS)),
                        }
                    }
                }
                deserializer.deserialize_identifier(GeneratedVisitor)
            }
        }
        struct GeneratedVisitor;
        impl<'de> serde::de::Visitor<'de> for GeneratedVisitor {
            type Value = EndedLease;

            fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                formatter.write_str("struct baton.log.v1.EndedLease")
            }

            fn visit_map<V>(self, mut map_: V) -> std::result::Result<EndedLease, V::Error>
                where
                    V: serde::de::MapAccess<'de>,
            {
                let mut id__ = None;
                let mut keys__ = None;
                while let Some(k) = map_.next_key()? {
                    match k {
                        GeneratedField::Id => {
                            if id__.is_some() {
                                return Err(serde::de::Error::duplicate_field("id"));
                            }
                            id__ = 
                                Some(map_.next_value::<::pbjson::private::NumberDeserialize<_>>()?.0)
                            ;
                        }
                        GeneratedField::Keys => {
                            if keys__.is_some() {
                                return Err(serde::de::Error::duplicate_field("keys"));
                            }
                            keys__ = 
                                Some(map_.next_value::<Vec<::pbjson::private::BytesDeserialize<_>>>()?
                                    .into_iter().map(|x| x.0).collect())
                            ;
                        }
                    }
                }
                Ok(EndedLease {
                    id: id__.unwrap_or_default(),
                    keys: keys__.unwrap_or_default(),
                })
            }
        }
        deserializer.deserialize_struct("baton.log.v1.EndedLease", FIELDS, GeneratedVisitor)
    }
}
impl serde::Serialize for Entry {
    #[allow(deprecated)]
    fn serialize<S>(&self, serializer: S) -> std::result::Result<S::Ok, S::Error>
    where
        S: serde::Serializer,
    {
        use serde::ser::SerializeStruct;
        let mut len = 0;
        if self.id.is_some() {
            len += 1;
        }
        if self.payload.is_some() {
            len += 1;
        }
        let mut struct_ser = serializer.serialize_struct("baton.log.v1.Entry", len)?;
        if let Some(v) = self.id.as_ref() {
            struct_ser.serialize_field("id", v)?;
        }
        if let Some(v) = self.payload.as_ref() {
            match v {
                entry::Payload::Command(v) => {
                    #[allow(clippy::needless_borrow)]
                    #[allow(clippy::needless_borrows_for_generic_args)]
                    struct_ser.serialize_field("command", pbjson::private::base64::encode(&v).as_str())?;
                }
                entry::Payload::Membership(v) => {
                    struct_ser.serialize_field("membership", v)?;
                }
            }
        }
        struct_ser.end()
    }
}
impl<'de> serde::Deserialize<'de> for Entry {
    #[allow(deprecated)]
    fn deserialize<D>(deserializer: D) -> std::result::Result<Self, D::Error>
    where
        D: serde::Deserializer<'de>,
    {
        const FIELDS: &[&str] = &[
            "id",
            "command",
            "membership",
        ];

        #[allow(clippy::enum_variant_names)]
        enum GeneratedField {
            Id,
            Command,
            Membership,
        }
        impl<'de> serde::Deserialize<'de> for GeneratedField {
            fn deserialize<D>(deserializer: D) -> std::result::Result<GeneratedField, D::Error>
            where
                D: serde::Deserializer<'de>,
            {
                struct GeneratedVisitor;

                impl serde::de::Visitor<'_> for GeneratedVisitor {
                    type Value = GeneratedField;

                    fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                        write!(formatter, "expected one of: {:?}", &FIELDS)
                    }

                    #[allow(unused_variables)]
                    fn visit_str<E>(self, value: &str) -> std::result::Result<GeneratedField, E>
                    where
                        E: serde::de::Error,
                    {
                        match value {
                            "id" => Ok(GeneratedField::Id),
                            "command" => Ok(GeneratedField::Command),
                            "membership" => Ok(GeneratedField::Membership),
                            _ => Err(serde::de::Error::unknown_field(value, FIELDS)),
                        }
                    }
                }
                deserializer.deserialize_identifier(GeneratedVisitor)
            }
        }
        struct GeneratedVisitor;
        impl<'de> serde::de::Visitor<'de> for GeneratedVisitor {
            type Value = Entry;

            fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                formatter.write_str("struct baton.log.v1.Entry")
            }

            fn visit_map<V>(self, mut map_: V) -> std::result::Result<Entry, V::Error>
                where
                    V: serde::de::MapAccess<'de>,
            {
                let mut id__ = None;
                let mut payload__ = None;
                while let Some(k) = map_.next_key()? {
                    match k {
                        GeneratedField::Id => {
                            if id__.is_some() {
                                return Err(serde::de::Error::duplicate_field("id"));
                            }
                            id__ = map_.next_value()?;
                        }
                        GeneratedField::Command => {
                            if payload__.is_some() {
                                return Err(serde::de::Error::duplicate_field("command"));
                            }
                            payload__ = map_.next_value::<::std::option::Option<::pbjson::private::BytesDeserialize<_>>>()?.map(|x| entry::Payload::Command(x.0));
                        }
                        GeneratedField::Membership => {
                            if payload__.is_some() {
                                return Err(serde::de::Error::duplicate_field("membership"));
                            }
                            payload__ = map_.next_value::<::std::option::Option<_>>()?.map(entry::Payload::Membership)
;
                        }
                    }
                }
                Ok(Entry {
                    id: id__,
                    payload: payload__,
                })
            }
        }
        deserializer.deserialize_struct("baton.log.v1.Entry", FIELDS, GeneratedVisitor)
    }
}
impl serde::Serialize for EvictedRequests {
    #[allow(deprecated)]
    fn serialize<S>(&self, serializer: S) -> std::result::Result<S::Ok, S::Error>
    where
        S: serde::Serializer,
    {
        use serde::ser::SerializeStruct;
        let mut len = 0;
        if self.time != 0 {
            len += 1;
        }
        if !self.fingerprints.is_empty() {
            len += 1;
        }
        let mut struct_ser = serializer.serialize_struct("baton.log.v1.EvictedRequests", len)?;
        if self.time != 0 {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("time", ToString::to_string(&self.time).as_str())?;
        }
        if !self.fingerprints.is_empty() {
            struct_ser.serialize_field("fingerprints", &self.fingerprints.iter().map(ToString::to_string).collect::<Vec<_>>())?;
        }
        struct_ser.end()
    }
}
impl<'de> serde::Deserialize<'de> for EvictedRequests {
    #[allow(deprecated)]
    fn deserialize<D>(deserializer: D) -> std::result::Result<Self, D::Error>
    where
        D: serde::Deserializer<'de>,
    {
        const FIELDS: &[&str] = &[
            "time",
            "fingerprints",
        ];

        #[allow(clippy::enum_variant_names)]
        enum GeneratedField {
            Time,
            Fingerprints,
        }
        impl<'de> serde::Deserialize<'de> for GeneratedField {
            fn deserialize<D>(deserializer: D) -> std::result::Result<GeneratedField, D::Error>
            where
                D: serde::Deserializer<'de>,
            {
                struct GeneratedVisitor;

                impl serde::de::Visitor<'_> for GeneratedVisitor {
                    type Value = GeneratedField;

                    fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                        write!(formatter, "expected one of: {:?}", &FIELDS)
                    }

                    #[allow(unused_variables)]
                    fn visit_str<E>(self, value: &str) -> std::result::Result<GeneratedField, E>
                    where
                        E: serde::de::Error,
                    {
                        match value {
                            "time" => Ok(GeneratedField::Time),
                            "fingerprints" => Ok(GeneratedField::Fingerprints),
                            _ => Err(serde::de::Error::unknown_field(value, FIELDS)),
                        }
                    }
                }
                deserializer.deserialize_identifier(GeneratedVisitor)
            }
        }
        struct GeneratedVisitor;
        impl<'de> serde::de::Visitor<'de> for GeneratedVisitor {
            type Value = EvictedRequests;

            fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                formatter.write_str("struct baton.log.v1.EvictedRequests")
            }

            fn visit_map<V>(self, mut map_: V) -> std::result::Result<EvictedRequests, V::Error>
                where
                    V: serde::de::MapAccess<'de>,
            {
                let mut time__ = None;
                let mut fingerprints__ = None;
                while let Some(k) = map_.next_key()? {
                    match k {
                        GeneratedField::Time => {
                            if time__.is_some() {
                                return Err(serde::de::Error::duplicate_field("time"));
                            }
                            time__ = 
                                Some(map_.next_value::<::pbjson::private::NumberDeserialize<_>>()?.0)
                            ;
                        }
                        GeneratedField::Fingerprints => {
                            if fingerprints__.is_some() {
                                return Err(serde::de::Error::duplicate_field("fingerprints"));
                            }
                            fingerprints__ = 
                                Some(map_.next_value::<Vec<::pbjson::private::NumberDeserialize<_>>>()?
                                    .into_iter().map(|x| x.0).collect())
                            ;
                        }
                    }
                }
                Ok(EvictedRequests {
                    time: time__.unwrap_or_default(),
                    fingerprints: fingerprints__.unwrap_or_default(),
                })
            }
        }
        deserializer.deserialize_struct("baton.log.v1.EvictedRequests", FIELDS, GeneratedVisitor)
    }
}
impl serde::Serialize for Expire {
    #[allow(deprecated)]
    fn serialize<S>(&self, serializer: S) -> std::result::Result<S::Ok, S::Error>
    where
        S: serde::Serializer,
    {
        use serde::ser::SerializeStruct;
        let mut len = 0;
        if self.term != 0 {
            len += 1;
        }
        if !self.lease_ids.is_empty() {
            len += 1;
        }
        if !self.left.is_empty() {
            len += 1;
        }
        let mut struct_ser = serializer.serialize_struct("baton.log.v1.Expire", len)?;
        if self.term != 0 {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("term", ToString::to_string(&self.term).as_str())?;
        }
        if !self.lease_ids.is_empty() {
            struct_ser.serialize_field("leaseIds", &self.lease_ids.iter().map(ToString::to_string).collect::<Vec<_>>())?;
        }
        if !self.left.is_empty() {
            struct_ser.serialize_field("left", &self.left)?;
        }
        struct_ser.end()
    }
}
impl<'de> serde::Deserialize<'de> for Expire {
    #[allow(deprecated)]
    fn deserialize<D>(deserializer: D) -> std::result::Result<Self, D::Error>
    where
        D: serde::Deserializer<'de>,
    {
        const FIELDS: &[&str] = &[
            "term",
            "lease_ids",
            "leaseIds",
            "left",
        ];

        #[allow(clippy::enum_variant_names)]
        enum GeneratedField {
            Term,
            LeaseIds,
            Left,
        }
        impl<'de> serde::Deserialize<'de> for GeneratedField {
            fn deserialize<D>(deserializer: D) -> std::result::Result<GeneratedField, D::Error>
            where
                D: serde::Deserializer<'de>,
            {
                struct GeneratedVisitor;

                impl serde::de::Visitor<'_> for GeneratedVisitor {
                    type Value = GeneratedField;

                    fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                        write!(formatter, "expected one of: {:?}", &FIELDS)
                    }

                    #[allow(unused_variables)]
                    fn visit_str<E>(self, value: &str) -> std::result::Result<GeneratedField, E>
                    where
                        E: serde::de::Error,
                    {
                        match value {
                            "term" => Ok(GeneratedField::Term),
                            "leaseIds" | "lease_ids" => Ok(GeneratedField::LeaseIds),
                            "left" => Ok(GeneratedField::Left),
                            _ => Err(serde::de::Error::unknown_field(value, FIELDS)),
                        }
                    }
                }
                deserializer.deserialize_identifier(GeneratedVisitor)
            }
        }
        struct GeneratedVisitor;
        impl<'de> serde::de::Visitor<'de> for GeneratedVisitor {
            type Value = Expire;

            fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                formatter.write_str("struct baton.log.v1.Expire")
            }

            fn visit_map<V>(self, mut map_: V) -> std::result::Result<Expire, V::Error>
                where
                    V: serde::de::MapAccess<'de>,
            {
                let mut term__ = None;
                let mut lease_ids__ = None;
                let mut left__ = None;
                while let Some(k) = map_.next_key()? {
                    match k {
                        GeneratedField::Term => {
                            if term__.is_some() {
                                return Err(serde::de::Error::duplicate_field("term"));
                            }
                            term__ = 
                                Some(map_.next_value::<::pbjson::private::NumberDeserialize<_>>()?.0)
                            ;
                        }
                        GeneratedField::LeaseIds => {
                            if lease_ids__.is_some() {
                                return Err(serde::de::Error::duplicate_field("leaseIds"));
                            }
                            lease_ids__ = 
                                Some(map_.next_value::<Vec<::pbjson::private::NumberDeserialize<_>>>()?
                                    .into_iter().map(|x| x.0).collect())
                            ;
                        }
                        GeneratedField::Left => {
                            if left__.is_some() {
                                return Err(serde::de::Error::duplicate_field("left"));
                            }
                            left__ = Some(map_.next_value()?);
                        }
                    }
                }
                Ok(Expire {
                    term: term__.unwrap_or_default(),
                    lease_ids: lease_ids__.unwrap_or_default(),
                    left: left__.unwrap_or_default(),
                })
            }
        }
        deserializer.deserialize_struct("baton.log.v1.Expire", FIELDS, GeneratedVisitor)
    }
}
impl serde::Serialize for GrantLease {
    #[allow(deprecated)]
    fn serialize<S>(&self, serializer: S) -> std::result::Result<S::Ok, S::Error>
    where
        S: serde::Serializer,
    {
        use serde::ser::SerializeStruct;
        let mut len = 0;
        if self.id != 0 {
            len += 1;
        }
        if self.ttl_ms != 0 {
            len += 1;
        }
        let mut struct_ser = serializer.serialize_struct("baton.log.v1.GrantLease", len)?;
        if self.id != 0 {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("id", ToString::to_string(&self.id).as_str())?;
        }
        if self.ttl_ms != 0 {
            struct_ser.serialize_field("ttlMs", &self.ttl_ms)?;
        }
        struct_ser.end()
    }
}
impl<'de> serde::Deserialize<'de> for GrantLease {
    #[allow(deprecated)]
    fn deserialize<D>(deserializer: D) -> std::result::Result<Self, D::Error>
    where
        D: serde::Deserializer<'de>,
    {
        const FIELDS: &[&str] = &[
            "id",
            "ttl_ms",
            "ttlMs",
        ];

        #[allow(clippy::enum_variant_names)]
        enum GeneratedField {
            Id,
            TtlMs,
        }
        impl<'de> serde::Deserialize<'de> for GeneratedField {
            fn deserialize<D>(deserializer: D) -> std::result::Result<GeneratedField, D::Error>
            where
                D: serde::Deserializer<'de>,
            {
                struct GeneratedVisitor;

                impl serde::de::Visitor<'_> for GeneratedVisitor {
                    type Value = GeneratedField;

                    fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                        write!(formatter, "expected one of: {:?}", &FIELDS)
                    }

                    #[allow(unused_variables)]
                    fn visit_str<E>(self, value: &str) -> std::result::Result<GeneratedField, E>
                    where
                        E: serde::de::Error,
                    {
                        match value {
                            "id" => Ok(GeneratedField::Id),
                            "ttlMs" | "ttl_ms" => Ok(GeneratedField::TtlMs),
                            _ => Err(serde::de::Error::unknown_field(value, FIELDS)),
                        }
                    }
                }
                deserializer.deserialize_identifier(GeneratedVisitor)
            }
        }
        struct GeneratedVisitor;
        impl<'de> serde::de::Visitor<'de> for GeneratedVisitor {
            type Value = GrantLease;

            fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                formatter.write_str("struct baton.log.v1.GrantLease")
            }

            fn visit_map<V>(self, mut map_: V) -> std::result::Result<GrantLease, V::Error>
                where
                    V: serde::de::MapAccess<'de>,
            {
                let mut id__ = None;
                let mut ttl_ms__ = None;
                while let Some(k) = map_.next_key()? {
                    match k {
                        GeneratedField::Id => {
                            if id__.is_some() {
                                return Err(serde::de::Error::duplicate_field("id"));
                            }
                            id__ = 
                                Some(map_.next_value::<::pbjson::private::NumberDeserialize<_>>()?.0)
                            ;
                        }
                        GeneratedField::TtlMs => {
                            if ttl_ms__.is_some() {
                                return Err(serde::de::Error::duplicate_field("ttlMs"));
                            }
                            ttl_ms__ = 
                                Some(map_.next_value::<::pbjson::private::NumberDeserialize<_>>()?.0)
                            ;
                        }
                    }
                }
                Ok(GrantLease {
                    id: id__.unwrap_or_default(),
                    ttl_ms: ttl_ms__.unwrap_or_default(),
                })
            }
        }
        deserializer.deserialize_struct("baton.log.v1.GrantLease", FIELDS, GeneratedVisitor)
    }
}
impl serde::Serialize for HoldRecord {
    #[allow(deprecated)]
    fn serialize<S>(&self, serializer: S) -> std::result::Result<S::Ok, S::Error>
    where
        S: serde::Serializer,
    {
        use serde::ser::SerializeStruct;
        let mut len = 0;
        if !self.keys.is_empty() {
            len += 1;
        }
        if self.parent != 0 {
            len += 1;
        }
        if self.checksum != 0 {
            len += 1;
        }
        if self.is_immediate {
            len += 1;
        }
        if self.kind != 0 {
            len += 1;
        }
        let mut struct_ser = serializer.serialize_struct("baton.log.v1.HoldRecord", len)?;
        if !self.keys.is_empty() {
            struct_ser.serialize_field("keys", &self.keys.iter().map(pbjson::private::base64::encode).collect::<Vec<_>>())?;
        }
        if self.parent != 0 {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("parent", ToString::to_string(&self.parent).as_str())?;
        }
        if self.checksum != 0 {
            struct_ser.serialize_field("checksum", &self.checksum)?;
        }
        if self.is_immediate {
            struct_ser.serialize_field("isImmediate", &self.is_immediate)?;
        }
        if self.kind != 0 {
            let v = hold_record::Kind::try_from(self.kind)
                .map_err(|_| serde::ser::Error::custom(format!("Invalid variant {}", self.kind)))?;
            struct_ser.serialize_field("kind", &v)?;
        }
        struct_ser.end()
    }
}
impl<'de> serde::Deserialize<'de> for HoldRecord {
    #[allow(deprecated)]
    fn deserialize<D>(deserializer: D) -> std::result::Result<Self, D::Error>
    where
        D: serde::Deserializer<'de>,
    {
        const FIELDS: &[&str] = &[
            "keys",
            "parent",
            "checksum",
            "is_immediate",
            "isImmediate",
            "kind",
        ];

        #[allow(clippy::enum_variant_names)]
        enum GeneratedField {
            Keys,
            Parent,
            Checksum,
            IsImmediate,
            Kind,
        }
        impl<'de> serde::Deserialize<'de> for GeneratedField {
            fn deserialize<D>(deserializer: D) -> std::result::Result<GeneratedField, D::Error>
            where
                D: serde::Deserializer<'de>,
            {
                struct GeneratedVisitor;

                impl serde::de::Visitor<'_> for GeneratedVisitor {
                    type Value = GeneratedField;

                    fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                        write!(formatter, "expected one of: {:?}", &FIELDS)
                    }

                    #[allow(unused_variables)]
                    fn visit_str<E>(self, value: &str) -> std::result::Result<GeneratedField, E>
                    where
                        E: serde::de::Error,
                    {
                        match value {
                            "keys" => Ok(GeneratedField::Keys),
                            "parent" => Ok(GeneratedField::Parent),
                            "checksum" => Ok(GeneratedField::Checksum),
                            "isImmediate" | "is_immediate" => Ok(GeneratedField::IsImmediate),
                            "kind" => Ok(GeneratedField::Kind),
                            _ => Err(serde::de::Error::unknown_field(value, FIELDS)),
                        }
                    }
                }
                deserializer.deserialize_identifier(GeneratedVisitor)
            }
        }
        struct GeneratedVisitor;
        impl<'de> serde::de::Visitor<'de> for GeneratedVisitor {
            type Value = HoldRecord;

            fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                formatter.write_str("struct baton.log.v1.HoldRecord")
            }

            fn visit_map<V>(self, mut map_: V) -> std::result::Result<HoldRecord, V::Error>
                where
                    V: serde::de::MapAccess<'de>,
            {
                let mut keys__ = None;
                let mut parent__ = None;
                let mut checksum__ = None;
                let mut is_immediate__ = None;
                let mut kind__ = None;
                while let Some(k) = map_.next_key()? {
                    match k {
                        GeneratedField::Keys => {
                            if keys__.is_some() {
                                return Err(serde::de::Error::duplicate_field("keys"));
                            }
                            keys__ = 
                                Some(map_.next_value::<Vec<::pbjson::private::BytesDeserialize<_>>>()?
                                    .into_iter().map(|x| x.0).collect())
                            ;
                        }
                        GeneratedField::Parent => {
                            if parent__.is_some() {
                                return Err(serde::de::Error::duplicate_field("parent"));
                            }
                            parent__ = 
                                Some(map_.next_value::<::pbjson::private::NumberDeserialize<_>>()?.0)
                            ;
                        }
                        GeneratedField::Checksum => {
                            if checksum__.is_some() {
                                return Err(serde::de::Error::duplicate_field("checksum"));
                            }
                            checksum__ = 
                                Some(map_.next_value::<::pbjson::private::NumberDeserialize<_>>()?.0)
                            ;
                        }
                        GeneratedField::IsImmediate => {
                            if is_immediate__.is_some() {
                                return Err(serde::de::Error::duplicate_field("isImmediate"));
                            }
                            is_immediate__ = Some(map_.next_value()?);
                        }
                        GeneratedField::Kind => {
                            if kind__.is_some() {
                                return Err(serde::de::Error::duplicate_field("kind"));
                            }
                            kind__ = Some(map_.next_value::<hold_record::Kind>()? as i32);
                        }
                    }
                }
                Ok(HoldRecord {
                    keys: keys__.unwrap_or_default(),
                    parent: parent__.unwrap_or_default(),
                    checksum: checksum__.unwrap_or_default(),
                    is_immediate: is_immediate__.unwrap_or_default(),
                    kind: kind__.unwrap_or_default(),
                })
            }
        }
        deserializer.deserialize_struct("baton.log.v1.HoldRecord", FIELDS, GeneratedVisitor)
    }
}
impl serde::Serialize for hold_record::Kind {
    #[allow(deprecated)]
    fn serialize<S>(&self, serializer: S) -> std::result::Result<S::Ok, S::Error>
    where
        S: serde::Serializer,
    {
        let variant = match self {
            Self::Lock => "LOCK",
            Self::Election => "ELECTION",
            Self::Instance => "INSTANCE",
            Self::Member => "MEMBER",
        };
        serializer.serialize_str(variant)
    }
}
impl<'de> serde::Deserialize<'de> for hold_record::Kind {
    #[allow(deprecated)]
    fn deserialize<D>(deserializer: D) -> std::result::Result<Self, D::Error>
    where
        D: serde::Deserializer<'de>,
    {
        const FIELDS: &[&str] = &[
            "LOCK",
            "ELECTION",
            "INSTANCE",
            "MEMBER",
        ];

        struct GeneratedVisitor;

        impl serde::de::Visitor<'_> for GeneratedVisitor {
            type Value = hold_record::Kind;

            fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                write!(formatter, "expected one of: {:?}", &FIELDS)
            }

            fn visit_i64<E>(self, v: i64) -> std::result::Result<Self::Value, E>
            where
                E: serde::de::Error,
            {
                i32::try_from(v)
                    .ok()
                    .and_then(|x| x.try_into().ok())
                    .ok_or_else(|| {
                        serde::de::Error::invalid_value(serde::de::Unexpected::Signed(v), &self)
                    })
            }

            fn visit_u64<E>(self, v: u64) -> std::result::Result<Self::Value, E>
            where
                E: serde::de::Error,
            {
                i32::try_from(v)
                    .ok()
                    .and_then(|x| x.try_into().ok())
                    .ok_or_else(|| {
                        serde::de::Error::invalid_value(serde::de::Unexpected::Unsigned(v), &self)
                    })
            }

            fn visit_str<E>(self, value: &str) -> std::result::Result<Self::Value, E>
            where
                E: serde::de::Error,
            {
                match value {
                    "LOCK" => Ok(hold_record::Kind::Lock),
                    "ELECTION" => Ok(hold_record::Kind::Election),
                    "INSTANCE" => Ok(hold_record::Kind::Instance),
                    "MEMBER" => Ok(hold_record::Kind::Member),
                    _ => Err(serde::de::Error::unknown_variant(value, FIELDS)),
                }
            }
        }
        deserializer.deserialize_any(GeneratedVisitor)
    }
}
impl serde::Serialize for Invalidate {
    #[allow(deprecated)]
    fn serialize<S>(&self, serializer: S) -> std::result::Result<S::Ok, S::Error>
    where
        S: serde::Serializer,
    {
        use serde::ser::SerializeStruct;
        let mut len = 0;
        if self.bump_counters != 0 {
            len += 1;
        }
        if self.revoke_holds {
            len += 1;
        }
        let mut struct_ser = serializer.serialize_struct("baton.log.v1.Invalidate", len)?;
        if self.bump_counters != 0 {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("bumpCounters", ToString::to_string(&self.bump_counters).as_str())?;
        }
        if self.revoke_holds {
            struct_ser.serialize_field("revokeHolds", &self.revoke_holds)?;
        }
        struct_ser.end()
    }
}
impl<'de> serde::Deserialize<'de> for Invalidate {
    #[allow(deprecated)]
    fn deserialize<D>(deserializer: D) -> std::result::Result<Self, D::Error>
    where
        D: serde::Deserializer<'de>,
    {
        const FIELDS: &[&str] = &[
            "bump_counters",
            "bumpCounters",
            "revoke_holds",
            "revokeHolds",
        ];

        #[allow(clippy::enum_variant_names)]
        enum GeneratedField {
            BumpCounters,
            RevokeHolds,
        }
        impl<'de> serde::Deserialize<'de> for GeneratedField {
            fn deserialize<D>(deserializer: D) -> std::result::Result<GeneratedField, D::Error>
            where
                D: serde::Deserializer<'de>,
            {
                struct GeneratedVisitor;

                impl serde::de::Visitor<'_> for GeneratedVisitor {
                    type Value = GeneratedField;

                    fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                        write!(formatter, "expected one of: {:?}", &FIELDS)
                    }

                    #[allow(unused_variables)]
                    fn visit_str<E>(self, value: &str) -> std::result::Result<GeneratedField, E>
                    where
                        E: serde::de::Error,
                    {
                        match value {
                            "bumpCounters" | "bump_counters" => Ok(GeneratedField::BumpCounters),
                            "revokeHolds" | "revoke_holds" => Ok(GeneratedField::RevokeHolds),
                            _ => Err(serde::de::Error::unknown_field(value, FIELDS)),
                        }
                    }
                }
                deserializer.deserialize_identifier(GeneratedVisitor)
            }
        }
        struct GeneratedVisitor;
        impl<'de> serde::de::Visitor<'de> for GeneratedVisitor {
            type Value = Invalidate;

            fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                formatter.write_str("struct baton.log.v1.Invalidate")
            }

            fn visit_map<V>(self, mut map_: V) -> std::result::Result<Invalidate, V::Error>
                where
                    V: serde::de::MapAccess<'de>,
            {
                let mut bump_counters__ = None;
                let mut revoke_holds__ = None;
                while let Some(k) = map_.next_key()? {
                    match k {
                        GeneratedField::BumpCounters => {
                            if bump_counters__.is_some() {
                                return Err(serde::de::Error::duplicate_field("bumpCounters"));
                            }
                            bump_counters__ = 
                                Some(map_.next_value::<::pbjson::private::NumberDeserialize<_>>()?.0)
                            ;
                        }
                        GeneratedField::RevokeHolds => {
                            if revoke_holds__.is_some() {
                                return Err(serde::de::Error::duplicate_field("revokeHolds"));
                            }
                            revoke_holds__ = Some(map_.next_value()?);
                        }
                    }
                }
                Ok(Invalidate {
                    bump_counters: bump_counters__.unwrap_or_default(),
                    revoke_holds: revoke_holds__.unwrap_or_default(),
                })
            }
        }
        deserializer.deserialize_struct("baton.log.v1.Invalidate", FIELDS, GeneratedVisitor)
    }
}
impl serde::Serialize for KeepHistory {
    #[allow(deprecated)]
    fn serialize<S>(&self, serializer: S) -> std::result::Result<S::Ok, S::Error>
    where
        S: serde::Serializer,
    {
        use serde::ser::SerializeStruct;
        let mut len = 0;
        if self.count != 0 {
            len += 1;
        }
        let mut struct_ser = serializer.serialize_struct("baton.log.v1.KeepHistory", len)?;
        if self.count != 0 {
            struct_ser.serialize_field("count", &self.count)?;
        }
        struct_ser.end()
    }
}
impl<'de> serde::Deserialize<'de> for KeepHistory {
    #[allow(deprecated)]
    fn deserialize<D>(deserializer: D) -> std::result::Result<Self, D::Error>
    where
        D: serde::Deserializer<'de>,
    {
        const FIELDS: &[&str] = &[
            "count",
        ];

        #[allow(clippy::enum_variant_names)]
        enum GeneratedField {
            Count,
        }
        impl<'de> serde::Deserialize<'de> for GeneratedField {
            fn deserialize<D>(deserializer: D) -> std::result::Result<GeneratedField, D::Error>
            where
                D: serde::Deserializer<'de>,
            {
                struct GeneratedVisitor;

                impl serde::de::Visitor<'_> for GeneratedVisitor {
                    type Value = GeneratedField;

                    fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                        write!(formatter, "expected one of: {:?}", &FIELDS)
                    }

                    #[allow(unused_variables)]
                    fn visit_str<E>(self, value: &str) -> std::result::Result<GeneratedField, E>
                    where
                        E: serde::de::Error,
                    {
                        match value {
                            "count" => Ok(GeneratedField::Count),
                            _ => Err(serde::de::Error::unknown_field(value, FIELDS)),
                        }
                    }
                }
                deserializer.deserialize_identifier(GeneratedVisitor)
            }
        }
        struct GeneratedVisitor;
        impl<'de> serde::de::Visitor<'de> for GeneratedVisitor {
            type Value = KeepHistory;

            fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                formatter.write_str("struct baton.log.v1.KeepHistory")
            }

            fn visit_map<V>(self, mut map_: V) -> std::result::Result<KeepHistory, V::Error>
                where
                    V: serde::de::MapAccess<'de>,
            {
                let mut count__ = None;
                while let Some(k) = map_.next_key()? {
                    match k {
                        GeneratedField::Count => {
                            if count__.is_some() {
                                return Err(serde::de::Error::duplicate_field("count"));
                            }
                            count__ = 
                                Some(map_.next_value::<::pbjson::private::NumberDeserialize<_>>()?.0)
                            ;
                        }
                    }
                }
                Ok(KeepHistory {
                    count: count__.unwrap_or_default(),
                })
            }
        }
        deserializer.deserialize_struct("baton.log.v1.KeepHistory", FIELDS, GeneratedVisitor)
    }
}
impl serde::Serialize for LeaseTime {
    #[allow(deprecated)]
    fn serialize<S>(&self, serializer: S) -> std::result::Result<S::Ok, S::Error>
    where
        S: serde::Serializer,
    {
        use serde::ser::SerializeStruct;
        let mut len = 0;
        if self.id != 0 {
            len += 1;
        }
        if self.ms.is_some() {
            len += 1;
        }
        let mut struct_ser = serializer.serialize_struct("baton.log.v1.LeaseTime", len)?;
        if self.id != 0 {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("id", ToString::to_string(&self.id).as_str())?;
        }
        if let Some(v) = self.ms.as_ref() {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("ms", ToString::to_string(&v).as_str())?;
        }
        struct_ser.end()
    }
}
impl<'de> serde::Deserialize<'de> for LeaseTime {
    #[allow(deprecated)]
    fn deserialize<D>(deserializer: D) -> std::result::Result<Self, D::Error>
    where
        D: serde::Deserializer<'de>,
    {
        const FIELDS: &[&str] = &[
            "id",
            "ms",
        ];

        #[allow(clippy::enum_variant_names)]
        enum GeneratedField {
            Id,
            Ms,
        }
        impl<'de> serde::Deserialize<'de> for GeneratedField {
            fn deserialize<D>(deserializer: D) -> std::result::Result<GeneratedField, D::Error>
            where
                D: serde::Deserializer<'de>,
            {
                struct GeneratedVisitor;

                impl serde::de::Visitor<'_> for GeneratedVisitor {
                    type Value = GeneratedField;

                    fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                        write!(formatter, "expected one of: {:?}", &FIELDS)
                    }

                    #[allow(unused_variables)]
                    fn visit_str<E>(self, value: &str) -> std::result::Result<GeneratedField, E>
                    where
                        E: serde::de::Error,
                    {
                        match value {
                            "id" => Ok(GeneratedField::Id),
                            "ms" => Ok(GeneratedField::Ms),
                            _ => Err(serde::de::Error::unknown_field(value, FIELDS)),
                        }
                    }
                }
                deserializer.deserialize_identifier(GeneratedVisitor)
            }
        }
        struct GeneratedVisitor;
        impl<'de> serde::de::Visitor<'de> for GeneratedVisitor {
            type Value = LeaseTime;

            fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                formatter.write_str("struct baton.log.v1.LeaseTime")
            }

            fn visit_map<V>(self, mut map_: V) -> std::result::Result<LeaseTime, V::Error>
                where
                    V: serde::de::MapAccess<'de>,
            {
                let mut id__ = None;
                let mut ms__ = None;
                while let Some(k) = map_.next_key()? {
                    match k {
                        GeneratedField::Id => {
                            if id__.is_some() {
                                return Err(serde::de::Error::duplicate_field("id"));
                            }
                            id__ = 
                                Some(map_.next_value::<::pbjson::private::NumberDeserialize<_>>()?.0)
                            ;
                        }
                        GeneratedField::Ms => {
                            if ms__.is_some() {
                                return Err(serde::de::Error::duplicate_field("ms"));
                            }
                            ms__ = 
                                map_.next_value::<::std::option::Option<::pbjson::private::NumberDeserialize<_>>>()?.map(|x| x.0)
                            ;
                        }
                    }
                }
                Ok(LeaseTime {
                    id: id__.unwrap_or_default(),
                    ms: ms__,
                })
            }
        }
        deserializer.deserialize_struct("baton.log.v1.LeaseTime", FIELDS, GeneratedVisitor)
    }
}
impl serde::Serialize for LogId {
    #[allow(deprecated)]
    fn serialize<S>(&self, serializer: S) -> std::result::Result<S::Ok, S::Error>
    where
        S: serde::Serializer,
    {
        use serde::ser::SerializeStruct;
        let mut len = 0;
        if self.term != 0 {
            len += 1;
        }
        if self.index != 0 {
            len += 1;
        }
        let mut struct_ser = serializer.serialize_struct("baton.log.v1.LogId", len)?;
        if self.term != 0 {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("term", ToString::to_string(&self.term).as_str())?;
        }
        if self.index != 0 {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("index", ToString::to_string(&self.index).as_str())?;
        }
        struct_ser.end()
    }
}
impl<'de> serde::Deserialize<'de> for LogId {
    #[allow(deprecated)]
    fn deserialize<D>(deserializer: D) -> std::result::Result<Self, D::Error>
    where
        D: serde::Deserializer<'de>,
    {
        const FIELDS: &[&str] = &[
            "term",
            "index",
        ];

        #[allow(clippy::enum_variant_names)]
        enum GeneratedField {
            Term,
            Index,
        }
        impl<'de> serde::Deserialize<'de> for GeneratedField {
            fn deserialize<D>(deserializer: D) -> std::result::Result<GeneratedField, D::Error>
            where
                D: serde::Deserializer<'de>,
            {
                struct GeneratedVisitor;

                impl serde::de::Visitor<'_> for GeneratedVisitor {
                    type Value = GeneratedField;

                    fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                        write!(formatter, "expected one of: {:?}", &FIELDS)
                    }

                    #[allow(unused_variables)]
                    fn visit_str<E>(self, value: &str) -> std::result::Result<GeneratedField, E>
                    where
                        E: serde::de::Error,
                    {
                        match value {
                            "term" => Ok(GeneratedField::Term),
                            "index" => Ok(GeneratedField::Index),
                            _ => Err(serde::de::Error::unknown_field(value, FIELDS)),
                        }
                    }
                }
                deserializer.deserialize_identifier(GeneratedVisitor)
            }
        }
        struct GeneratedVisitor;
        impl<'de> serde::de::Visitor<'de> for GeneratedVisitor {
            type Value = LogId;

            fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                formatter.write_str("struct baton.log.v1.LogId")
            }

            fn visit_map<V>(self, mut map_: V) -> std::result::Result<LogId, V::Error>
                where
                    V: serde::de::MapAccess<'de>,
            {
                let mut term__ = None;
                let mut index__ = None;
                while let Some(k) = map_.next_key()? {
                    match k {
                        GeneratedField::Term => {
                            if term__.is_some() {
                                return Err(serde::de::Error::duplicate_field("term"));
                            }
                            term__ = 
                                Some(map_.next_value::<::pbjson::private::NumberDeserialize<_>>()?.0)
                            ;
                        }
                        GeneratedField::Index => {
                            if index__.is_some() {
                                return Err(serde::de::Error::duplicate_field("index"));
                            }
                            index__ = 
                                Some(map_.next_value::<::pbjson::private::NumberDeserialize<_>>()?.0)
                            ;
                        }
                    }
                }
                Ok(LogId {
                    term: term__.unwrap_or_default(),
                    index: index__.unwrap_or_default(),
                })
            }
        }
        deserializer.deserialize_struct("baton.log.v1.LogId", FIELDS, GeneratedVisitor)
    }
}
impl serde::Serialize for Membership {
    #[allow(deprecated)]
    fn serialize<S>(&self, serializer: S) -> std::result::Result<S::Ok, S::Error>
    where
        S: serde::Serializer,
    {
        use serde::ser::SerializeStruct;
        let mut len = 0;
        if !self.configs.is_empty() {
            len += 1;
        }
        if !self.nodes.is_empty() {
            len += 1;
        }
        let mut struct_ser = serializer.serialize_struct("baton.log.v1.Membership", len)?;
        if !self.configs.is_empty() {
            struct_ser.serialize_field("configs", &self.configs)?;
        }
        if !self.nodes.is_empty() {
            struct_ser.serialize_field("nodes", &self.nodes)?;
        }
        struct_ser.end()
    }
}
impl<'de> serde::Deserialize<'de> for Membership {
    #[allow(deprecated)]
    fn deserialize<D>(deserializer: D) -> std::result::Result<Self, D::Error>
    where
        D: serde::Deserializer<'de>,
    {
        const FIELDS: &[&str] = &[
            "configs",
            "nodes",
        ];

        #[allow(clippy::enum_variant_names)]
        enum GeneratedField {
            Configs,
            Nodes,
        }
        impl<'de> serde::Deserialize<'de> for GeneratedField {
            fn deserialize<D>(deserializer: D) -> std::result::Result<GeneratedField, D::Error>
            where
                D: serde::Deserializer<'de>,
            {
                struct GeneratedVisitor;

                impl serde::de::Visitor<'_> for GeneratedVisitor {
                    type Value = GeneratedField;

                    fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                        write!(formatter, "expected one of: {:?}", &FIELDS)
                    }

                    #[allow(unused_variables)]
                    fn visit_str<E>(self, value: &str) -> std::result::Result<GeneratedField, E>
                    where
                        E: serde::de::Error,
                    {
                        match value {
                            "configs" => Ok(GeneratedField::Configs),
                            "nodes" => Ok(GeneratedField::Nodes),
                            _ => Err(serde::de::Error::unknown_field(value, FIELDS)),
                        }
                    }
                }
                deserializer.deserialize_identifier(GeneratedVisitor)
            }
        }
        struct GeneratedVisitor;
        impl<'de> serde::de::Visitor<'de> for GeneratedVisitor {
            type Value = Membership;

            fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                formatter.write_str("struct baton.log.v1.Membership")
            }

            fn visit_map<V>(self, mut map_: V) -> std::result::Result<Membership, V::Error>
                where
                    V: serde::de::MapAccess<'de>,
            {
                let mut configs__ = None;
                let mut nodes__ = None;
                while let Some(k) = map_.next_key()? {
                    match k {
                        GeneratedField::Configs => {
                            if configs__.is_some() {
                                return Err(serde::de::Error::duplicate_field("configs"));
                            }
                            configs__ = Some(map_.next_value()?);
                        }
                        GeneratedField::Nodes => {
                            if nodes__.is_some() {
                                return Err(serde::de::Error::duplicate_field("nodes"));
                            }
                            nodes__ = Some(
                                map_.next_value::<std::collections::BTreeMap<::pbjson::private::NumberDeserialize<u64>, _>>()?
                                    .into_iter().map(|(k,v)| (k.0, v)).collect()
                            );
                        }
                    }
                }
                Ok(Membership {
                    configs: configs__.unwrap_or_default(),
                    nodes: nodes__.unwrap_or_default(),
                })
            }
        }
        deserializer.deserialize_struct("baton.log.v1.Membership", FIELDS, GeneratedVisitor)
    }
}
impl serde::Serialize for membership::Voters {
    #[allow(deprecated)]
    fn serialize<S>(&self, serializer: S) -> std::result::Result<S::Ok, S::Error>
    where
        S: serde::Serializer,
    {
        use serde::ser::SerializeStruct;
        let mut len = 0;
        if !self.ids.is_empty() {
            len += 1;
        }
        let mut struct_ser = serializer.serialize_struct("baton.log.v1.Membership.Voters", len)?;
        if !self.ids.is_empty() {
            struct_ser.serialize_field("ids", &self.ids.iter().map(ToString::to_string).collect::<Vec<_>>())?;
        }
        struct_ser.end()
    }
}
impl<'de> serde::Deserialize<'de> for membership::Voters {
    #[allow(deprecated)]
    fn deserialize<D>(deserializer: D) -> std::result::Result<Self, D::Error>
    where
        D: serde::Deserializer<'de>,
    {
        const FIELDS: &[&str] = &[
            "ids",
        ];

        #[allow(clippy::enum_variant_names)]
        enum GeneratedField {
            Ids,
        }
        impl<'de> serde::Deserialize<'de> for GeneratedField {
            fn deserialize<D>(deserializer: D) -> std::result::Result<GeneratedField, D::Error>
            where
                D: serde::Deserializer<'de>,
            {
                struct GeneratedVisitor;

                impl serde::de::Visitor<'_> for GeneratedVisitor {
                    type Value = GeneratedField;

                    fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                        write!(formatter, "expected one of: {:?}", &FIELDS)
                    }

                    #[allow(unused_variables)]
                    fn visit_str<E>(self, value: &str) -> std::result::Result<GeneratedField, E>
                    where
                        E: serde::de::Error,
                    {
                        match value {
                            "ids" => Ok(GeneratedField::Ids),
                            _ => Err(serde::de::Error::unknown_field(value, FIELDS)),
                        }
                    }
                }
                deserializer.deserialize_identifier(GeneratedVisitor)
            }
        }
        struct GeneratedVisitor;
        impl<'de> serde::de::Visitor<'de> for GeneratedVisitor {
            type Value = membership::Voters;

            fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                formatter.write_str("struct baton.log.v1.Membership.Voters")
            }

            fn visit_map<V>(self, mut map_: V) -> std::result::Result<membership::Voters, V::Error>
                where
                    V: serde::de::MapAccess<'de>,
            {
                let mut ids__ = None;
                while let Some(k) = map_.next_key()? {
                    match k {
                        GeneratedField::Ids => {
                            if ids__.is_some() {
                                return Err(serde::de::Error::duplicate_field("ids"));
                            }
                            ids__ = 
                                Some(map_.next_value::<Vec<::pbjson::private::NumberDeserialize<_>>>()?
                                    .into_iter().map(|x| x.0).collect())
                            ;
                        }
                    }
                }
                Ok(membership::Voters {
                    ids: ids__.unwrap_or_default(),
                })
            }
        }
        deserializer.deserialize_struct("baton.log.v1.Membership.Voters", FIELDS, GeneratedVisitor)
    }
}
impl serde::Serialize for Node {
    #[allow(deprecated)]
    fn serialize<S>(&self, serializer: S) -> std::result::Result<S::Ok, S::Error>
    where
        S: serde::Serializer,
    {
        use serde::ser::SerializeStruct;
        let mut len = 0;
        if !self.peer_urls.is_empty() {
            len += 1;
        }
        if self.joins {
            len += 1;
        }
        if self.is_observer {
            len += 1;
        }
        if self.is_auto_promoted {
            len += 1;
        }
        if self.expected_size != 0 {
            len += 1;
        }
        let mut struct_ser = serializer.serialize_struct("baton.log.v1.Node", len)?;
        if !self.peer_urls.is_empty() {
            struct_ser.serialize_field("peerUrls", &self.peer_urls)?;
        }
        if self.joins {
            struct_ser.serialize_field("joins", &self.joins)?;
        }
        if self.is_observer {
            struct_ser.serialize_field("isObserver", &self.is_observer)?;
        }
        if self.is_auto_promoted {
            struct_ser.serialize_field("isAutoPromoted", &self.is_auto_promoted)?;
        }
        if self.expected_size != 0 {
            struct_ser.serialize_field("expectedSize", &self.expected_size)?;
        }
        struct_ser.end()
    }
}
impl<'de> serde::Deserialize<'de> for Node {
    #[allow(deprecated)]
    fn deserialize<D>(deserializer: D) -> std::result::Result<Self, D::Error>
    where
        D: serde::Deserializer<'de>,
    {
        const FIELDS: &[&str] = &[
            "peer_urls",
            "peerUrls",
            "joins",
            "is_observer",
            "isObserver",
            "is_auto_promoted",
            "isAutoPromoted",
            "expected_size",
            "expectedSize",
        ];

        #[allow(clippy::enum_variant_names)]
        enum GeneratedField {
            PeerUrls,
            Joins,
            IsObserver,
            IsAutoPromoted,
            ExpectedSize,
        }
        impl<'de> serde::Deserialize<'de> for GeneratedField {
            fn deserialize<D>(deserializer: D) -> std::result::Result<GeneratedField, D::Error>
            where
                D: serde::Deserializer<'de>,
            {
                struct GeneratedVisitor;

                impl serde::de::Visitor<'_> for GeneratedVisitor {
                    type Value = GeneratedField;

                    fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                        write!(formatter, "expected one of: {:?}", &FIELDS)
                    }

                    #[allow(unused_variables)]
                    fn visit_str<E>(self, value: &str) -> std::result::Result<GeneratedField, E>
                    where
                        E: serde::de::Error,
                    {
                        match value {
                            "peerUrls" | "peer_urls" => Ok(GeneratedField::PeerUrls),
                            "joins" => Ok(GeneratedField::Joins),
                            "isObserver" | "is_observer" => Ok(GeneratedField::IsObserver),
                            "isAutoPromoted" | "is_auto_promoted" => Ok(GeneratedField::IsAutoPromoted),
                            "expectedSize" | "expected_size" => Ok(GeneratedField::ExpectedSize),
                            _ => Err(serde::de::Error::unknown_field(value, FIELDS)),
                        }
                    }
                }
                deserializer.deserialize_identifier(GeneratedVisitor)
            }
        }
        struct GeneratedVisitor;
        impl<'de> serde::de::Visitor<'de> for GeneratedVisitor {
            type Value = Node;

            fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                formatter.write_str("struct baton.log.v1.Node")
            }

            fn visit_map<V>(self, mut map_: V) -> std::result::Result<Node, V::Error>
                where
                    V: serde::de::MapAccess<'de>,
            {
                let mut peer_urls__ = None;
                let mut joins__ = None;
                let mut is_observer__ = None;
                let mut is_auto_promoted__ = None;
                let mut expected_size__ = None;
                while let Some(k) = map_.next_key()? {
                    match k {
                        GeneratedField::PeerUrls => {
                            if peer_urls__.is_some() {
                                return Err(serde::de::Error::duplicate_field("peerUrls"));
                            }
                            peer_urls__ = Some(map_.next_value()?);
                        }
                        GeneratedField::Joins => {
                            if joins__.is_some() {
                                return Err(serde::de::Error::duplicate_field("joins"));
                            }
                            joins__ = Some(map_.next_value()?);
                        }
                        GeneratedField::IsObserver => {
                            if is_observer__.is_some() {
                                return Err(serde::de::Error::duplicate_field("isObserver"));
                            }
                            is_observer__ = Some(map_.next_value()?);
                        }
                        GeneratedField::IsAutoPromoted => {
                            if is_auto_promoted__.is_some() {
                                return Err(serde::de::Error::duplicate_field("isAutoPromoted"));
                            }
                            is_auto_promoted__ = Some(map_.next_value()?);
                        }
                        GeneratedField::ExpectedSize => {
                            if expected_size__.is_some() {
                                return Err(serde::de::Error::duplicate_field("expectedSize"));
                            }
                            expected_size__ = 
                                Some(map_.next_value::<::pbjson::private::NumberDeserialize<_>>()?.0)
                            ;
                        }
                    }
                }
                Ok(Node {
                    peer_urls: peer_urls__.unwrap_or_default(),
                    joins: joins__.unwrap_or_default(),
                    is_observer: is_observer__.unwrap_or_default(),
                    is_auto_promoted: is_auto_promoted__.unwrap_or_default(),
                    expected_size: expected_size__.unwrap_or_default(),
                })
            }
        }
        deserializer.deserialize_struct("baton.log.v1.Node", FIELDS, GeneratedVisitor)
    }
}
impl serde::Serialize for OpenSession {
    #[allow(deprecated)]
    fn serialize<S>(&self, serializer: S) -> std::result::Result<S::Ok, S::Error>
    where
        S: serde::Serializer,
    {
        use serde::ser::SerializeStruct;
        let mut len = 0;
        if self.lease != 0 {
            len += 1;
        }
        if self.ttl_ms != 0 {
            len += 1;
        }
        if !self.label.is_empty() {
            len += 1;
        }
        if !self.token_hash.is_empty() {
            len += 1;
        }
        let mut struct_ser = serializer.serialize_struct("baton.log.v1.OpenSession", len)?;
        if self.lease != 0 {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("lease", ToString::to_string(&self.lease).as_str())?;
        }
        if self.ttl_ms != 0 {
            struct_ser.serialize_field("ttlMs", &self.ttl_ms)?;
        }
        if !self.label.is_empty() {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("label", pbjson::private::base64::encode(&self.label).as_str())?;
        }
        if !self.token_hash.is_empty() {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("tokenHash", pbjson::private::base64::encode(&self.token_hash).as_str())?;
        }
        struct_ser.end()
    }
}
impl<'de> serde::Deserialize<'de> for OpenSession {
    #[allow(deprecated)]
    fn deserialize<D>(deserializer: D) -> std::result::Result<Self, D::Error>
    where
        D: serde::Deserializer<'de>,
    {
        const FIELDS: &[&str] = &[
            "lease",
            "ttl_ms",
            "ttlMs",
            "label",
            "token_hash",
            "tokenHash",
        ];

        #[allow(clippy::enum_variant_names)]
        enum GeneratedField {
            Lease,
            TtlMs,
            Label,
            TokenHash,
        }
        impl<'de> serde::Deserialize<'de> for GeneratedField {
            fn deserialize<D>(deserializer: D) -> std::result::Result<GeneratedField, D::Error>
            where
                D: serde::Deserializer<'de>,
            {
                struct GeneratedVisitor;

                impl serde::de::Visitor<'_> for GeneratedVisitor {
                    type Value = GeneratedField;

                    fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                        write!(formatter, "expected one of: {:?}", &FIELDS)
                    }

                    #[allow(unused_variables)]
                    fn visit_str<E>(self, value: &str) -> std::result::Result<GeneratedField, E>
                    where
                        E: serde::de::Error,
                    {
                        match value {
                            "lease" => Ok(GeneratedField::Lease),
                            "ttlMs" | "ttl_ms" => Ok(GeneratedField::TtlMs),
                            "label" => Ok(GeneratedField::Label),
                            "tokenHash" | "token_hash" => Ok(GeneratedField::TokenHash),
                            _ => Err(serde::de::Error::unknown_field(value, FIELDS)),
                        }
                    }
                }
                deserializer.deserialize_identifier(GeneratedVisitor)
            }
        }
        struct GeneratedVisitor;
        impl<'de> serde::de::Visitor<'de> for GeneratedVisitor {
            type Value = OpenSession;

            fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                formatter.write_str("struct baton.log.v1.OpenSession")
            }

            fn visit_map<V>(self, mut map_: V) -> std::result::Result<OpenSession, V::Error>
                where
                    V: serde::de::MapAccess<'de>,
            {
                let mut lease__ = None;
                let mut ttl_ms__ = None;
                let mut label__ = None;
                let mut token_hash__ = None;
                while let Some(k) = map_.next_key()? {
                    match k {
                        GeneratedField::Lease => {
                            if lease__.is_some() {
                                return Err(serde::de::Error::duplicate_field("lease"));
                            }
                            lease__ = 
                                Some(map_.next_value::<::pbjson::private::NumberDeserialize<_>>()?.0)
                            ;
                        }
                        GeneratedField::TtlMs => {
                            if ttl_ms__.is_some() {
                                return Err(serde::de::Error::duplicate_field("ttlMs"));
                            }
                            ttl_ms__ = 
                                Some(map_.next_value::<::pbjson::private::NumberDeserialize<_>>()?.0)
                            ;
                        }
                        GeneratedField::Label => {
                            if label__.is_some() {
                                return Err(serde::de::Error::duplicate_field("label"));
                            }
                            label__ = 
                                Some(map_.next_value::<::pbjson::private::BytesDeserialize<_>>()?.0)
                            ;
                        }
                        GeneratedField::TokenHash => {
                            if token_hash__.is_some() {
                                return Err(serde::de::Error::duplicate_field("tokenHash"));
                            }
                            token_hash__ = 
                                Some(map_.next_value::<::pbjson::private::BytesDeserialize<_>>()?.0)
                            ;
                        }
                    }
                }
                Ok(OpenSession {
                    lease: lease__.unwrap_or_default(),
                    ttl_ms: ttl_ms__.unwrap_or_default(),
                    label: label__.unwrap_or_default(),
                    token_hash: token_hash__.unwrap_or_default(),
                })
            }
        }
        deserializer.deserialize_struct("baton.log.v1.OpenSession", FIELDS, GeneratedVisitor)
    }
}
impl serde::Serialize for Publish {
    #[allow(deprecated)]
    fn serialize<S>(&self, serializer: S) -> std::result::Result<S::Ok, S::Error>
    where
        S: serde::Serializer,
    {
        use serde::ser::SerializeStruct;
        let mut len = 0;
        if self.member_id != 0 {
            len += 1;
        }
        if !self.name.is_empty() {
            len += 1;
        }
        if !self.client_urls.is_empty() {
            len += 1;
        }
        if !self.version.is_empty() {
            len += 1;
        }
        let mut struct_ser = serializer.serialize_struct("baton.log.v1.Publish", len)?;
        if self.member_id != 0 {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("memberId", ToString::to_string(&self.member_id).as_str())?;
        }
        if !self.name.is_empty() {
            struct_ser.serialize_field("name", &self.name)?;
        }
        if !self.client_urls.is_empty() {
            struct_ser.serialize_field("clientUrls", &self.client_urls)?;
        }
        if !self.version.is_empty() {
            struct_ser.serialize_field("version", &self.version)?;
        }
        struct_ser.end()
    }
}
impl<'de> serde::Deserialize<'de> for Publish {
    #[allow(deprecated)]
    fn deserialize<D>(deserializer: D) -> std::result::Result<Self, D::Error>
    where
        D: serde::Deserializer<'de>,
    {
        const FIELDS: &[&str] = &[
            "member_id",
            "memberId",
            "name",
            "client_urls",
            "clientUrls",
            "version",
        ];

        #[allow(clippy::enum_variant_names)]
        enum GeneratedField {
            MemberId,
            Name,
            ClientUrls,
            Version,
        }
        impl<'de> serde::Deserialize<'de> for GeneratedField {
            fn deserialize<D>(deserializer: D) -> std::result::Result<GeneratedField, D::Error>
            where
                D: serde::Deserializer<'de>,
            {
                struct GeneratedVisitor;

                impl serde::de::Visitor<'_> for GeneratedVisitor {
                    type Value = GeneratedField;

                    fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                        write!(formatter, "expected one of: {:?}", &FIELDS)
                    }

                    #[allow(unused_variables)]
                    fn visit_str<E>(self, value: &str) -> std::result::Result<GeneratedField, E>
                    where
                        E: serde::de::Error,
                    {
                        match value {
                            "memberId" | "member_id" => Ok(GeneratedField::MemberId),
                            "name" => Ok(GeneratedField::Name),
                            "clientUrls" | "client_urls" => Ok(GeneratedField::ClientUrls),
                            "version" => Ok(GeneratedField::Version),
                            _ => Err(serde::de::Error::unknown_field(value, FIELDS)),
                        }
                    }
                }
                deserializer.deserialize_identifier(GeneratedVisitor)
            }
        }
        struct GeneratedVisitor;
        impl<'de> serde::de::Visitor<'de> for GeneratedVisitor {
            type Value = Publish;

            fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                formatter.write_str("struct baton.log.v1.Publish")
            }

            fn visit_map<V>(self, mut map_: V) -> std::result::Result<Publish, V::Error>
                where
                    V: serde::de::MapAccess<'de>,
            {
                let mut member_id__ = None;
                let mut name__ = None;
                let mut client_urls__ = None;
                let mut version__ = None;
                while let Some(k) = map_.next_key()? {
                    match k {
                        GeneratedField::MemberId => {
                            if member_id__.is_some() {
                                return Err(serde::de::Error::duplicate_field("memberId"));
                            }
                            member_id__ = 
                                Some(map_.next_value::<::pbjson::private::NumberDeserialize<_>>()?.0)
                            ;
                        }
                        GeneratedField::Name => {
                            if name__.is_some() {
                                return Err(serde::de::Error::duplicate_field("name"));
                            }
                            name__ = Some(map_.next_value()?);
                        }
                        GeneratedField::ClientUrls => {
                            if client_urls__.is_some() {
                                return Err(serde::de::Error::duplicate_field("clientUrls"));
                            }
                            client_urls__ = Some(map_.next_value()?);
                        }
                        GeneratedField::Version => {
                            if version__.is_some() {
                                return Err(serde::de::Error::duplicate_field("version"));
                            }
                            version__ = Some(map_.next_value()?);
                        }
                    }
                }
                Ok(Publish {
                    member_id: member_id__.unwrap_or_default(),
                    name: name__.unwrap_or_default(),
                    client_urls: client_urls__.unwrap_or_default(),
                    version: version__.unwrap_or_default(),
                })
            }
        }
        deserializer.deserialize_struct("baton.log.v1.Publish", FIELDS, GeneratedVisitor)
    }
}
impl serde::Serialize for QueueClaim {
    #[allow(deprecated)]
    fn serialize<S>(&self, serializer: S) -> std::result::Result<S::Ok, S::Error>
    where
        S: serde::Serializer,
    {
        use serde::ser::SerializeStruct;
        let mut len = 0;
        if self.lease != 0 {
            len += 1;
        }
        if !self.label.is_empty() {
            len += 1;
        }
        if self.most != 0 {
            len += 1;
        }
        if self.attempts != 0 {
            len += 1;
        }
        if self.waiter != 0 {
            len += 1;
        }
        if self.caller.is_some() {
            len += 1;
        }
        if self.enforce_time_limit {
            len += 1;
        }
        if self.time_limit_ms != 0 {
            len += 1;
        }
        if self.isolate {
            len += 1;
        }
        let mut struct_ser = serializer.serialize_struct("baton.log.v1.QueueClaim", len)?;
        if self.lease != 0 {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("lease", ToString::to_string(&self.lease).as_str())?;
        }
        if !self.label.is_empty() {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("label", pbjson::private::base64::encode(&self.label).as_str())?;
        }
        if self.most != 0 {
            struct_ser.serialize_field("most", &self.most)?;
        }
        if self.attempts != 0 {
            struct_ser.serialize_field("attempts", &self.attempts)?;
        }
        if self.waiter != 0 {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("waiter", ToString::to_string(&self.waiter).as_str())?;
        }
        if let Some(v) = self.caller.as_ref() {
            struct_ser.serialize_field("caller", v)?;
        }
        if self.enforce_time_limit {
            struct_ser.serialize_field("enforceTimeLimit", &self.enforce_time_limit)?;
        }
        if self.time_limit_ms != 0 {
            struct_ser.serialize_field("timeLimitMs", &self.time_limit_ms)?;
        }
        if self.isolate {
            struct_ser.serialize_field("isolate", &self.isolate)?;
        }
        struct_ser.end()
    }
}
impl<'de> serde::Deserialize<'de> for QueueClaim {
    #[allow(deprecated)]
    fn deserialize<D>(deserializer: D) -> std::result::Result<Self, D::Error>
    where
        D: serde::Deserializer<'de>,
    {
        const FIELDS: &[&str] = &[
            "lease",
            "label",
            "most",
            "attempts",
            "waiter",
            "caller",
            "enforce_time_limit",
            "enforceTimeLimit",
            "time_limit_ms",
            "timeLimitMs",
            "isolate",
        ];

        #[allow(clippy::enum_variant_names)]
        enum GeneratedField {
            Lease,
            Label,
            Most,
            Attempts,
            Waiter,
            Caller,
            EnforceTimeLimit,
            TimeLimitMs,
            Isolate,
        }
        impl<'de> serde::Deserialize<'de> for GeneratedField {
            fn deserialize<D>(deserializer: D) -> std::result::Result<GeneratedField, D::Error>
            where
                D: serde::Deserializer<'de>,
            {
                struct GeneratedVisitor;

                impl serde::de::Visitor<'_> for GeneratedVisitor {
                    type Value = GeneratedField;

                    fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                        write!(formatter, "expected one of: {:?}", &FIELDS)
                    }

                    #[allow(unused_variables)]
                    fn visit_str<E>(self, value: &str) -> std::result::Result<GeneratedField, E>
                    where
                        E: serde::de::Error,
                    {
                        match value {
                            "lease" => Ok(GeneratedField::Lease),
                            "label" => Ok(GeneratedField::Label),
                            "most" => Ok(GeneratedField::Most),
                            "attempts" => Ok(GeneratedField::Attempts),
                            "waiter" => Ok(GeneratedField::Waiter),
                            "caller" => Ok(GeneratedField::Caller),
                            "enforceTimeLimit" | "enforce_time_limit" => Ok(GeneratedField::EnforceTimeLimit),
                            "timeLimitMs" | "time_limit_ms" => Ok(GeneratedField::TimeLimitMs),
                            "isolate" => Ok(GeneratedField::Isolate),
                            _ => Err(serde::de::Error::unknown_field(value, FIELDS)),
                        }
                    }
                }
                deserializer.deserialize_identifier(GeneratedVisitor)
            }
        }
        struct GeneratedVisitor;
        impl<'de> serde::de::Visitor<'de> for GeneratedVisitor {
            type Value = QueueClaim;

            fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                formatter.write_str("struct baton.log.v1.QueueClaim")
            }

            fn visit_map<V>(self, mut map_: V) -> std::result::Result<QueueClaim, V::Error>
                where
                    V: serde::de::MapAccess<'de>,
            {
                let mut lease__ = None;
                let mut label__ = None;
                let mut most__ = None;
                let mut attempts__ = None;
                let mut waiter__ = None;
                let mut caller__ = None;
                let mut enforce_time_limit__ = None;
                let mut time_limit_ms__ = None;
                let mut isolate__ = None;
                while let Some(k) = map_.next_key()? {
                    match k {
                        GeneratedField::Lease => {
                            if lease__.is_some() {
                                return Err(serde::de::Error::duplicate_field("lease"));
                            }
                            lease__ = 
                                Some(map_.next_value::<::pbjson::private::NumberDeserialize<_>>()?.0)
                            ;
                        }
                        GeneratedField::Label => {
                            if label__.is_some() {
                                return Err(serde::de::Error::duplicate_field("label"));
                            }
                            label__ = 
                                Some(map_.next_value::<::pbjson::private::BytesDeserialize<_>>()?.0)
                            ;
                        }
                        GeneratedField::Most => {
                            if most__.is_some() {
                                return Err(serde::de::Error::duplicate_field("most"));
                            }
                            most__ = 
                                Some(map_.next_value::<::pbjson::private::NumberDeserialize<_>>()?.0)
                            ;
                        }
                        GeneratedField::Attempts => {
                            if attempts__.is_some() {
                                return Err(serde::de::Error::duplicate_field("attempts"));
                            }
                            attempts__ = 
                                Some(map_.next_value::<::pbjson::private::NumberDeserialize<_>>()?.0)
                            ;
                        }
                        GeneratedField::Waiter => {
                            if waiter__.is_some() {
                                return Err(serde::de::Error::duplicate_field("waiter"));
                            }
                            waiter__ = 
                                Some(map_.next_value::<::pbjson::private::NumberDeserialize<_>>()?.0)
                            ;
                        }
                        GeneratedField::Caller => {
                            if caller__.is_some() {
                                return Err(serde::de::Error::duplicate_field("caller"));
                            }
                            caller__ = map_.next_value()?;
                        }
                        GeneratedField::EnforceTimeLimit => {
                            if enforce_time_limit__.is_some() {
                                return Err(serde::de::Error::duplicate_field("enforceTimeLimit"));
                            }
                            enforce_time_limit__ = Some(map_.next_value()?);
                        }
                        GeneratedField::TimeLimitMs => {
                            if time_limit_ms__.is_some() {
                                return Err(serde::de::Error::duplicate_field("timeLimitMs"));
                            }
                            time_limit_ms__ = 
                                Some(map_.next_value::<::pbjson::private::NumberDeserialize<_>>()?.0)
                            ;
                        }
                        GeneratedField::Isolate => {
                            if isolate__.is_some() {
                                return Err(serde::de::Error::duplicate_field("isolate"));
                            }
                            isolate__ = Some(map_.next_value()?);
                        }
                    }
                }
                Ok(QueueClaim {
                    lease: lease__.unwrap_or_default(),
                    label: label__.unwrap_or_default(),
                    most: most__.unwrap_or_default(),
                    attempts: attempts__.unwrap_or_default(),
                    waiter: waiter__.unwrap_or_default(),
                    caller: caller__,
                    enforce_time_limit: enforce_time_limit__.unwrap_or_default(),
                    time_limit_ms: time_limit_ms__.unwrap_or_default(),
                    isolate: isolate__.unwrap_or_default(),
                })
            }
        }
        deserializer.deserialize_struct("baton.log.v1.QueueClaim", FIELDS, GeneratedVisitor)
    }
}
impl serde::Serialize for QueueDelivery {
    #[allow(deprecated)]
    fn serialize<S>(&self, serializer: S) -> std::result::Result<S::Ok, S::Error>
    where
        S: serde::Serializer,
    {
        use serde::ser::SerializeStruct;
        let mut len = 0;
        if self.lease != 0 {
            len += 1;
        }
        if self.waiter != 0 {
            len += 1;
        }
        if self.fencing_token != 0 {
            len += 1;
        }
        if !self.ids.is_empty() {
            len += 1;
        }
        let mut struct_ser = serializer.serialize_struct("baton.log.v1.QueueDelivery", len)?;
        if self.lease != 0 {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("lease", ToString::to_string(&self.lease).as_str())?;
        }
        if self.waiter != 0 {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("waiter", ToString::to_string(&self.waiter).as_str())?;
        }
        if self.fencing_token != 0 {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("fencingToken", ToString::to_string(&self.fencing_token).as_str())?;
        }
        if !self.ids.is_empty() {
            struct_ser.serialize_field("ids", &self.ids)?;
        }
        struct_ser.end()
    }
}
impl<'de> serde::Deserialize<'de> for QueueDelivery {
    #[allow(deprecated)]
    fn deserialize<D>(deserializer: D) -> std::result::Result<Self, D::Error>
    where
        D: serde::Deserializer<'de>,
    {
        const FIELDS: &[&str] = &[
            "lease",
            "waiter",
            "fencing_token",
            "fencingToken",
            "ids",
        ];

        #[allow(clippy::enum_variant_names)]
        enum GeneratedField {
            Lease,
            Waiter,
            FencingToken,
            Ids,
        }
        impl<'de> serde::Deserialize<'de> for GeneratedField {
            fn deserialize<D>(deserializer: D) -> std::result::Result<GeneratedField, D::Error>
            where
                D: serde::Deserializer<'de>,
            {
                struct GeneratedVisitor;

                impl serde::de::Visitor<'_> for GeneratedVisitor {
                    type Value = GeneratedField;

                    fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                        write!(formatter, "expected one of: {:?}", &FIELDS)
                    }

                    #[allow(unused_variables)]
                    fn visit_str<E>(self, value: &str) -> std::result::Result<GeneratedField, E>
                    where
                        E: serde::de::Error,
                    {
                        match value {
                            "lease" => Ok(GeneratedField::Lease),
                            "waiter" => Ok(GeneratedField::Waiter),
                            "fencingToken" | "fencing_token" => Ok(GeneratedField::FencingToken),
                            "ids" => Ok(GeneratedField::Ids),
                            _ => Err(serde::de::Error::unknown_field(value, FIELDS)),
                        }
                    }
                }
                deserializer.deserialize_identifier(GeneratedVisitor)
            }
        }
        struct GeneratedVisitor;
        impl<'de> serde::de::Visitor<'de> for GeneratedVisitor {
            type Value = QueueDelivery;

            fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                formatter.write_str("struct baton.log.v1.QueueDelivery")
            }

            fn visit_map<V>(self, mut map_: V) -> std::result::Result<QueueDelivery, V::Error>
                where
                    V: serde::de::MapAccess<'de>,
            {
                let mut lease__ = None;
                let mut waiter__ = None;
                let mut fencing_token__ = None;
                let mut ids__ = None;
                while let Some(k) = map_.next_key()? {
                    match k {
                        GeneratedField::Lease => {
                            if lease__.is_some() {
                                return Err(serde::de::Error::duplicate_field("lease"));
                            }
                            lease__ = 
                                Some(map_.next_value::<::pbjson::private::NumberDeserialize<_>>()?.0)
                            ;
                        }
                        GeneratedField::Waiter => {
                            if waiter__.is_some() {
                                return Err(serde::de::Error::duplicate_field("waiter"));
                            }
                            waiter__ = 
                                Some(map_.next_value::<::pbjson::private::NumberDeserialize<_>>()?.0)
                            ;
                        }
                        GeneratedField::FencingToken => {
                            if fencing_token__.is_some() {
                                return Err(serde::de::Error::duplicate_field("fencingToken"));
                            }
                            fencing_token__ = 
                                Some(map_.next_value::<::pbjson::private::NumberDeserialize<_>>()?.0)
                            ;
                        }
                        GeneratedField::Ids => {
                            if ids__.is_some() {
                                return Err(serde::de::Error::duplicate_field("ids"));
                            }
                            ids__ = Some(map_.next_value()?);
                        }
                    }
                }
                Ok(QueueDelivery {
                    lease: lease__.unwrap_or_default(),
                    waiter: waiter__.unwrap_or_default(),
                    fencing_token: fencing_token__.unwrap_or_default(),
                    ids: ids__.unwrap_or_default(),
                })
            }
        }
        deserializer.deserialize_struct("baton.log.v1.QueueDelivery", FIELDS, GeneratedVisitor)
    }
}
impl serde::Serialize for QueueDuplicate {
    #[allow(deprecated)]
    fn serialize<S>(&self, serializer: S) -> std::result::Result<S::Ok, S::Error>
    where
        S: serde::Serializer,
    {
        use serde::ser::SerializeStruct;
        let mut len = 0;
        if self.index != 0 {
            len += 1;
        }
        if !self.id.is_empty() {
            len += 1;
        }
        let mut struct_ser = serializer.serialize_struct("baton.log.v1.QueueDuplicate", len)?;
        if self.index != 0 {
            struct_ser.serialize_field("index", &self.index)?;
        }
        if !self.id.is_empty() {
            struct_ser.serialize_field("id", &self.id)?;
        }
        struct_ser.end()
    }
}
impl<'de> serde::Deserialize<'de> for QueueDuplicate {
    #[allow(deprecated)]
    fn deserialize<D>(deserializer: D) -> std::result::Result<Self, D::Error>
    where
        D: serde::Deserializer<'de>,
    {
        const FIELDS: &[&str] = &[
            "index",
            "id",
        ];

        #[allow(clippy::enum_variant_names)]
        enum GeneratedField {
            Index,
            Id,
        }
        impl<'de> serde::Deserialize<'de> for GeneratedField {
            fn deserialize<D>(deserializer: D) -> std::result::Result<GeneratedField, D::Error>
            where
                D: serde::Deserializer<'de>,
            {
                struct GeneratedVisitor;

                impl serde::de::Visitor<'_> for GeneratedVisitor {
                    type Value = GeneratedField;

                    fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                        write!(formatter, "expected one of: {:?}", &FIELDS)
                    }

                    #[allow(unused_variables)]
                    fn visit_str<E>(self, value: &str) -> std::result::Result<GeneratedField, E>
                    where
                        E: serde::de::Error,
                    {
                        match value {
                            "index" => Ok(GeneratedField::Index),
                            "id" => Ok(GeneratedField::Id),
                            _ => Err(serde::de::Error::unknown_field(value, FIELDS)),
                        }
                    }
                }
                deserializer.deserialize_identifier(GeneratedVisitor)
            }
        }
        struct GeneratedVisitor;
        impl<'de> serde::de::Visitor<'de> for GeneratedVisitor {
            type Value = QueueDuplicate;

            fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                formatter.write_str("struct baton.log.v1.QueueDuplicate")
            }

            fn visit_map<V>(self, mut map_: V) -> std::result::Result<QueueDuplicate, V::Error>
                where
                    V: serde::de::MapAccess<'de>,
            {
                let mut index__ = None;
                let mut id__ = None;
                while let Some(k) = map_.next_key()? {
                    match k {
                        GeneratedField::Index => {
                            if index__.is_some() {
                                return Err(serde::de::Error::duplicate_field("index"));
                            }
                            index__ = 
                                Some(map_.next_value::<::pbjson::private::NumberDeserialize<_>>()?.0)
                            ;
                        }
                        GeneratedField::Id => {
                            if id__.is_some() {
                                return Err(serde::de::Error::duplicate_field("id"));
                            }
                            id__ = Some(map_.next_value()?);
                        }
                    }
                }
                Ok(QueueDuplicate {
                    index: index__.unwrap_or_default(),
                    id: id__.unwrap_or_default(),
                })
            }
        }
        deserializer.deserialize_struct("baton.log.v1.QueueDuplicate", FIELDS, GeneratedVisitor)
    }
}
impl serde::Serialize for QueueFinish {
    #[allow(deprecated)]
    fn serialize<S>(&self, serializer: S) -> std::result::Result<S::Ok, S::Error>
    where
        S: serde::Serializer,
    {
        use serde::ser::SerializeStruct;
        let mut len = 0;
        if !self.id.is_empty() {
            len += 1;
        }
        if self.fencing_token != 0 {
            len += 1;
        }
        if self.action != 0 {
            len += 1;
        }
        if !self.results.is_empty() {
            len += 1;
        }
        if !self.reason.is_empty() {
            len += 1;
        }
        if self.attempts != 0 {
            len += 1;
        }
        if self.retry_ms.is_some() {
            len += 1;
        }
        if !self.stack_trace.is_empty() {
            len += 1;
        }
        if self.percent != 0 {
            len += 1;
        }
        if self.output.is_some() {
            len += 1;
        }
        if !self.follow_ups.is_empty() {
            len += 1;
        }
        if self.exceeds_capacity {
            len += 1;
        }
        let mut struct_ser = serializer.serialize_struct("baton.log.v1.QueueFinish", len)?;
        if !self.id.is_empty() {
            struct_ser.serialize_field("id", &self.id)?;
        }
        if self.fencing_token != 0 {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("fencingToken", ToString::to_string(&self.fencing_token).as_str())?;
        }
        if self.action != 0 {
            let v = queue_finish::Action::try_from(self.action)
                .map_err(|_| serde::ser::Error::custom(format!("Invalid variant {}", self.action)))?;
            struct_ser.serialize_field("action", &v)?;
        }
        if !self.results.is_empty() {
            struct_ser.serialize_field("results", &self.results)?;
        }
        if !self.reason.is_empty() {
            struct_ser.serialize_field("reason", &self.reason)?;
        }
        if self.attempts != 0 {
            struct_ser.serialize_field("attempts", &self.attempts)?;
        }
        if let Some(v) = self.retry_ms.as_ref() {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("retryMs", ToString::to_string(&v).as_str())?;
        }
        if !self.stack_trace.is_empty() {
            struct_ser.serialize_field("stackTrace", &self.stack_trace)?;
        }
        if self.percent != 0 {
            struct_ser.serialize_field("percent", &self.percent)?;
        }
        if let Some(v) = self.output.as_ref() {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("output", pbjson::private::base64::encode(&v).as_str())?;
        }
        if !self.follow_ups.is_empty() {
            struct_ser.serialize_field("followUps", &self.follow_ups)?;
        }
        if self.exceeds_capacity {
            struct_ser.serialize_field("exceedsCapacity", &self.exceeds_capacity)?;
        }
        struct_ser.end()
    }
}
impl<'de> serde::Deserialize<'de> for QueueFinish {
    #[allow(deprecated)]
    fn deserialize<D>(deserializer: D) -> std::result::Result<Self, D::Error>
    where
        D: serde::Deserializer<'de>,
    {
        const FIELDS: &[&str] = &[
            "id",
            "fencing_token",
            "fencingToken",
            "action",
            "results",
            "reason",
            "attempts",
            "retry_ms",
            "retryMs",
            "stack_trace",
            "stackTrace",
            "percent",
            "output",
            "follow_ups",
            "followUps",
            "exceeds_capacity",
            "exceedsCapacity",
        ];

        #[allow(clippy::enum_variant_names)]
        enum GeneratedField {
            Id,
            FencingToken,
            Action,
            Results,
            Reason,
            Attempts,
            RetryMs,
            StackTrace,
            Percent,
            Output,
            FollowUps,
            ExceedsCapacity,
        }
        impl<'de> serde::Deserialize<'de> for GeneratedField {
            fn deserialize<D>(deserializer: D) -> std::result::Result<GeneratedField, D::Error>
            where
                D: serde::Deserializer<'de>,
            {
                struct GeneratedVisitor;

                impl serde::de::Visitor<'_> for GeneratedVisitor {
                    type Value = GeneratedField;

                    fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                        write!(formatter, "expected one of: {:?}", &FIELDS)
                    }

                    #[allow(unused_variables)]
                    fn visit_str<E>(self, value: &str) -> std::result::Result<GeneratedField, E>
                    where
                        E: serde::de::Error,
                    {
                        match value {
                            "id" => Ok(GeneratedField::Id),
                            "fencingToken" | "fencing_token" => Ok(GeneratedField::FencingToken),
                            "action" => Ok(GeneratedField::Action),
                            "results" => Ok(GeneratedField::Results),
                            "reason" => Ok(GeneratedField::Reason),
                            "attempts" => Ok(GeneratedField::Attempts),
                            "retryMs" | "retry_ms" => Ok(GeneratedField::RetryMs),
                            "stackTrace" | "stack_trace" => Ok(GeneratedField::StackTrace),
                            "percent" => Ok(GeneratedField::Percent),
                            "output" => Ok(GeneratedField::Output),
                            "followUps" | "follow_ups" => Ok(GeneratedField::FollowUps),
                            "exceedsCapacity" | "exceeds_capacity" => Ok(GeneratedField::ExceedsCapacity),
                            _ => Err(serde::de::Error::unknown_field(value, FIELDS)),
                        }
                    }
                }
                deserializer.deserialize_identifier(GeneratedVisitor)
            }
        }
        struct GeneratedVisitor;
        impl<'de> serde::de::Visitor<'de> for GeneratedVisitor {
            type Value = QueueFinish;

            fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                formatter.write_str("struct baton.log.v1.QueueFinish")
            }

            fn visit_map<V>(self, mut map_: V) -> std::result::Result<QueueFinish, V::Error>
                where
                    V: serde::de::MapAccess<'de>,
            {
                let mut id__ = None;
                let mut fencing_token__ = None;
                let mut action__ = None;
                let mut results__ = None;
                let mut reason__ = None;
                let mut attempts__ = None;
                let mut retry_ms__ = None;
                let mut stack_trace__ = None;
                let mut percent__ = None;
                let mut output__ = None;
                let mut follow_ups__ = None;
                let mut exceeds_capacity__ = None;
                while let Some(k) = map_.next_key()? {
                    match k {
                        GeneratedField::Id => {
                            if id__.is_some() {
                                return Err(serde::de::Error::duplicate_field("id"));
                            }
                            id__ = Some(map_.next_value()?);
                        }
                        GeneratedField::FencingToken => {
                            if fencing_token__.is_some() {
                                return Err(serde::de::Error::duplicate_field("fencingToken"));
                            }
                            fencing_token__ = 
                                Some(map_.next_value::<::pbjson::private::NumberDeserialize<_>>()?.0)
                            ;
                        }
                        GeneratedField::Action => {
                            if action__.is_some() {
                                return Err(serde::de::Error::duplicate_field("action"));
                            }
                            action__ = Some(map_.next_value::<queue_finish::Action>()? as i32);
                        }
                        GeneratedField::Results => {
                            if results__.is_some() {
                                return Err(serde::de::Error::duplicate_field("results"));
                            }
                            results__ = Some(map_.next_value()?);
                        }
                        GeneratedField::Reason => {
                            if reason__.is_some() {
                                return Err(serde::de::Error::duplicate_field("reason"));
                            }
                            reason__ = Some(map_.next_value()?);
                        }
                        GeneratedField::Attempts => {
                            if attempts__.is_some() {
                                return Err(serde::de::Error::duplicate_field("attempts"));
                            }
                            attempts__ = 
                                Some(map_.next_value::<::pbjson::private::NumberDeserialize<_>>()?.0)
                            ;
                        }
                        GeneratedField::RetryMs => {
                            if retry_ms__.is_some() {
                                return Err(serde::de::Error::duplicate_field("retryMs"));
                            }
                            retry_ms__ = 
                                map_.next_value::<::std::option::Option<::pbjson::private::NumberDeserialize<_>>>()?.map(|x| x.0)
                            ;
                        }
                        GeneratedField::StackTrace => {
                            if stack_trace__.is_some() {
                                return Err(serde::de::Error::duplicate_field("stackTrace"));
                            }
                            stack_trace__ = Some(map_.next_value()?);
                        }
                        GeneratedField::Percent => {
                            if percent__.is_some() {
                                return Err(serde::de::Error::duplicate_field("percent"));
                            }
                            percent__ = 
                                Some(map_.next_value::<::pbjson::private::NumberDeserialize<_>>()?.0)
                            ;
                        }
                        GeneratedField::Output => {
                            if output__.is_some() {
                                return Err(serde::de::Error::duplicate_field("output"));
                            }
                            output__ = 
                                map_.next_value::<::std::option::Option<::pbjson::private::BytesDeserialize<_>>>()?.map(|x| x.0)
                            ;
                        }
                        GeneratedField::FollowUps => {
                            if follow_ups__.is_some() {
                                return Err(serde::de::Error::duplicate_field("followUps"));
                            }
                            follow_ups__ = Some(map_.next_value()?);
                        }
                        GeneratedField::ExceedsCapacity => {
                            if exceeds_capacity__.is_some() {
                                return Err(serde::de::Error::duplicate_field("exceedsCapacity"));
                            }
                            exceeds_capacity__ = Some(map_.next_value()?);
                        }
                    }
                }
                Ok(QueueFinish {
                    id: id__.unwrap_or_default(),
                    fencing_token: fencing_token__.unwrap_or_default(),
                    action: action__.unwrap_or_default(),
                    results: results__.unwrap_or_default(),
                    reason: reason__.unwrap_or_default(),
                    attempts: attempts__.unwrap_or_default(),
                    retry_ms: retry_ms__,
                    stack_trace: stack_trace__.unwrap_or_default(),
                    percent: percent__.unwrap_or_default(),
                    output: output__,
                    follow_ups: follow_ups__.unwrap_or_default(),
                    exceeds_capacity: exceeds_capacity__.unwrap_or_default(),
                })
            }
        }
        deserializer.deserialize_struct("baton.log.v1.QueueFinish", FIELDS, GeneratedVisitor)
    }
}
impl serde::Serialize for queue_finish::Action {
    #[allow(deprecated)]
    fn serialize<S>(&self, serializer: S) -> std::result::Result<S::Ok, S::Error>
    where
        S: serde::Serializer,
    {
        let variant = match self {
            Self::Acknowledge => "ACKNOWLEDGE",
            Self::Fail => "FAIL",
            Self::Return => "RETURN",
            Self::Expire => "EXPIRE",
            Self::Start => "START",
            Self::Progress => "PROGRESS",
            Self::Extend => "EXTEND",
        };
        serializer.serialize_str(variant)
    }
}
impl<'de> serde::Deserialize<'de> for queue_finish::Action {
    #[allow(deprecated)]
    fn deserialize<D>(deserializer: D) -> std::result::Result<Self, D::Error>
    where
        D: serde::Deserializer<'de>,
    {
        const FIELDS: &[&str] = &[
            "ACKNOWLEDGE",
            "FAIL",
            "RETURN",
            "EXPIRE",
            "START",
            "PROGRESS",
            "EXTEND",
        ];

        struct GeneratedVisitor;

        impl serde::de::Visitor<'_> for GeneratedVisitor {
            type Value = queue_finish::Action;

            fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                write!(formatter, "expected one of: {:?}", &FIELDS)
            }

            fn visit_i64<E>(self, v: i64) -> std::result::Result<Self::Value, E>
            where
                E: serde::de::Error,
            {
                i32::try_from(v)
                    .ok()
                    .and_then(|x| x.try_into().ok())
                    .ok_or_else(|| {
                        serde::de::Error::invalid_value(serde::de::Unexpected::Signed(v), &self)
                    })
            }

            fn visit_u64<E>(self, v: u64) -> std::result::Result<Self::Value, E>
            where
                E: serde::de::Error,
            {
                i32::try_from(v)
                    .ok()
                    .and_then(|x| x.try_into().ok())
                    .ok_or_else(|| {
                        serde::de::Error::invalid_value(serde::de::Unexpected::Unsigned(v), &self)
                    })
            }

            fn visit_str<E>(self, value: &str) -> std::result::Result<Self::Value, E>
            where
                E: serde::de::Error,
            {
                match value {
                    "ACKNOWLEDGE" => Ok(queue_finish::Action::Acknowledge),
                    "FAIL" => Ok(queue_finish::Action::Fail),
                    "RETURN" => Ok(queue_finish::Action::Return),
                    "EXPIRE" => Ok(queue_finish::Action::Expire),
                    "START" => Ok(queue_finish::Action::Start),
                    "PROGRESS" => Ok(queue_finish::Action::Progress),
                    "EXTEND" => Ok(queue_finish::Action::Extend),
                    _ => Err(serde::de::Error::unknown_variant(value, FIELDS)),
                }
            }
        }
        deserializer.deserialize_any(GeneratedVisitor)
    }
}
impl serde::Serialize for QueueFinished {
    #[allow(deprecated)]
    fn serialize<S>(&self, serializer: S) -> std::result::Result<S::Ok, S::Error>
    where
        S: serde::Serializer,
    {
        use serde::ser::SerializeStruct;
        let mut len = 0;
        if self.is_lost {
            len += 1;
        }
        if self.is_dead {
            len += 1;
        }
        if self.retry_ms != 0 {
            len += 1;
        }
        if self.is_superseded {
            len += 1;
        }
        let mut struct_ser = serializer.serialize_struct("baton.log.v1.QueueFinished", len)?;
        if self.is_lost {
            struct_ser.serialize_field("isLost", &self.is_lost)?;
        }
        if self.is_dead {
            struct_ser.serialize_field("isDead", &self.is_dead)?;
        }
        if self.retry_ms != 0 {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("retryMs", ToString::to_string(&self.retry_ms).as_str())?;
        }
        if self.is_superseded {
            struct_ser.serialize_field("isSuperseded", &self.is_superseded)?;
        }
        struct_ser.end()
    }
}
impl<'de> serde::Deserialize<'de> for QueueFinished {
    #[allow(deprecated)]
    fn deserialize<D>(deserializer: D) -> std::result::Result<Self, D::Error>
    where
        D: serde::Deserializer<'de>,
    {
        const FIELDS: &[&str] = &[
            "is_lost",
            "isLost",
            "is_dead",
            "isDead",
            "retry_ms",
            "retryMs",
            "is_superseded",
            "isSuperseded",
        ];

        #[allow(clippy::enum_variant_names)]
        enum GeneratedField {
            IsLost,
            IsDead,
            RetryMs,
            IsSuperseded,
        }
        impl<'de> serde::Deserialize<'de> for GeneratedField {
            fn deserialize<D>(deserializer: D) -> std::result::Result<GeneratedField, D::Error>
            where
                D: serde::Deserializer<'de>,
            {
                struct GeneratedVisitor;

                impl serde::de::Visitor<'_> for GeneratedVisitor {
                    type Value = GeneratedField;

                    fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                        write!(formatter, "expected one of: {:?}", &FIELDS)
                    }

                    #[allow(unused_variables)]
                    fn visit_str<E>(self, value: &str) -> std::result::Result<GeneratedField, E>
                    where
                        E: serde::de::Error,
                    {
                        match value {
                            "isLost" | "is_lost" => Ok(GeneratedField::IsLost),
                            "isDead" | "is_dead" => Ok(GeneratedField::IsDead),
                            "retryMs" | "retry_ms" => Ok(GeneratedField::RetryMs),
                            "isSuperseded" | "is_superseded" => Ok(GeneratedField::IsSuperseded),
                            _ => Err(serde::de::Error::unknown_field(value, FIELDS)),
                        }
                    }
                }
                deserializer.deserialize_identifier(GeneratedVisitor)
            }
        }
        struct GeneratedVisitor;
        impl<'de> serde::de::Visitor<'de> for GeneratedVisitor {
            type Value = QueueFinished;

            fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                formatter.write_str("struct baton.log.v1.QueueFinished")
            }

            fn visit_map<V>(self, mut map_: V) -> std::result::Result<QueueFinished, V::Error>
                where
                    V: serde::de::MapAccess<'de>,
            {
                let mut is_lost__ = None;
                let mut is_dead__ = None;
                let mut retry_ms__ = None;
                let mut is_superseded__ = None;
                while let Some(k) = map_.next_key()? {
                    match k {
                        GeneratedField::IsLost => {
                            if is_lost__.is_some() {
                                return Err(serde::de::Error::duplicate_field("isLost"));
                            }
                            is_lost__ = Some(map_.next_value()?);
                        }
                        GeneratedField::IsDead => {
                            if is_dead__.is_some() {
                                return Err(serde::de::Error::duplicate_field("isDead"));
                            }
                            is_dead__ = Some(map_.next_value()?);
                        }
                        GeneratedField::RetryMs => {
                            if retry_ms__.is_some() {
                                return Err(serde::de::Error::duplicate_field("retryMs"));
                            }
                            retry_ms__ = 
                                Some(map_.next_value::<::pbjson::private::NumberDeserialize<_>>()?.0)
                            ;
                        }
                        GeneratedField::IsSuperseded => {
                            if is_superseded__.is_some() {
                                return Err(serde::de::Error::duplicate_field("isSuperseded"));
                            }
                            is_superseded__ = Some(map_.next_value()?);
                        }
                    }
                }
                Ok(QueueFinished {
                    is_lost: is_lost__.unwrap_or_default(),
                    is_dead: is_dead__.unwrap_or_default(),
                    retry_ms: retry_ms__.unwrap_or_default(),
                    is_superseded: is_superseded__.unwrap_or_default(),
                })
            }
        }
        deserializer.deserialize_struct("baton.log.v1.QueueFinished", FIELDS, GeneratedVisitor)
    }
}
impl serde::Serialize for QueuePush {
    #[allow(deprecated)]
    fn serialize<S>(&self, serializer: S) -> std::result::Result<S::Ok, S::Error>
    where
        S: serde::Serializer,
    {
        use serde::ser::SerializeStruct;
        let mut len = 0;
        if !self.payload.is_empty() {
            len += 1;
        }
        if self.priority != 0 {
            len += 1;
        }
        if self.due != 0 {
            len += 1;
        }
        if !self.group.is_empty() {
            len += 1;
        }
        if !self.key.is_empty() {
            len += 1;
        }
        if !self.headers.is_empty() {
            len += 1;
        }
        if self.attempts != 0 {
            len += 1;
        }
        if self.time_limit_ms != 0 {
            len += 1;
        }
        if self.on_duplicate != 0 {
            len += 1;
        }
        if !self.tenant.is_empty() {
            len += 1;
        }
        if !self.part_of.is_empty() {
            len += 1;
        }
        if !self.after.is_empty() {
            len += 1;
        }
        if self.allows_empty_set {
            len += 1;
        }
        let mut struct_ser = serializer.serialize_struct("baton.log.v1.QueuePush", len)?;
        if !self.payload.is_empty() {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("payload", pbjson::private::base64::encode(&self.payload).as_str())?;
        }
        if self.priority != 0 {
            struct_ser.serialize_field("priority", &self.priority)?;
        }
        if self.due != 0 {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("due", ToString::to_string(&self.due).as_str())?;
        }
        if !self.group.is_empty() {
            struct_ser.serialize_field("group", &self.group)?;
        }
        if !self.key.is_empty() {
            struct_ser.serialize_field("key", &self.key)?;
        }
        if !self.headers.is_empty() {
            struct_ser.serialize_field("headers", &self.headers)?;
        }
        if self.attempts != 0 {
            struct_ser.serialize_field("attempts", &self.attempts)?;
        }
        if self.time_limit_ms != 0 {
            struct_ser.serialize_field("timeLimitMs", &self.time_limit_ms)?;
        }
        if self.on_duplicate != 0 {
            struct_ser.serialize_field("onDuplicate", &self.on_duplicate)?;
        }
        if !self.tenant.is_empty() {
            struct_ser.serialize_field("tenant", &self.tenant)?;
        }
        if !self.part_of.is_empty() {
            struct_ser.serialize_field("partOf", &self.part_of)?;
        }
        if !self.after.is_empty() {
            struct_ser.serialize_field("after", &self.after)?;
        }
        if self.allows_empty_set {
            struct_ser.serialize_field("allowsEmptySet", &self.allows_empty_set)?;
        }
        struct_ser.end()
    }
}
impl<'de> serde::Deserialize<'de> for QueuePush {
    #[allow(deprecated)]
    fn deserialize<D>(deserializer: D) -> std::result::Result<Self, D::Error>
    where
        D: serde::Deserializer<'de>,
    {
        const FIELDS: &[&str] = &[
            "payload",
            "priority",
            "due",
            "group",
            "key",
            "headers",
            "attempts",
            "time_limit_ms",
            "timeLimitMs",
            "on_duplicate",
            "onDuplicate",
            "tenant",
            "part_of",
            "partOf",
            "after",
            "allows_empty_set",
            "allowsEmptySet",
        ];

        #[allow(clippy::enum_variant_names)]
        enum GeneratedField {
            Payload,
            Priority,
            Due,
            Group,
            Key,
            Headers,
            Attempts,
            TimeLimitMs,
            OnDuplicate,
            Tenant,
            PartOf,
            After,
            AllowsEmptySet,
        }
        impl<'de> serde::Deserialize<'de> for GeneratedField {
            fn deserialize<D>(deserializer: D) -> std::result::Result<GeneratedField, D::Error>
            where
                D: serde::Deserializer<'de>,
            {
                struct GeneratedVisitor;

                impl serde::de::Visitor<'_> for GeneratedVisitor {
                    type Value = GeneratedField;

                    fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                        write!(formatter, "expected one of: {:?}", &FIELDS)
                    }

                    #[allow(unused_variables)]
                    fn visit_str<E>(self, value: &str) -> std::result::Result<GeneratedField, E>
                    where
                        E: serde::de::Error,
                    {
                        match value {
                            "payload" => Ok(GeneratedField::Payload),
                            "priority" => Ok(GeneratedField::Priority),
                            "due" => Ok(GeneratedField::Due),
                            "group" => Ok(GeneratedField::Group),
                            "key" => Ok(GeneratedField::Key),
                            "headers" => Ok(GeneratedField::Headers),
                            "attempts" => Ok(GeneratedField::Attempts),
                            "timeLimitMs" | "time_limit_ms" => Ok(GeneratedField::TimeLimitMs),
                            "onDuplicate" | "on_duplicate" => Ok(GeneratedField::OnDuplicate),
                            "tenant" => Ok(GeneratedField::Tenant),
                            "partOf" | "part_of" => Ok(GeneratedField::PartOf),
                            "after" => Ok(GeneratedField::After),
                            "allowsEmptySet" | "allows_empty_set" => Ok(GeneratedField::AllowsEmptySet),
                            _ => Err(serde::de::Error::unknown_field(value, FIELDS)),
                        }
                    }
                }
                deserializer.deserialize_identifier(GeneratedVisitor)
            }
        }
        struct GeneratedVisitor;
        impl<'de> serde::de::Visitor<'de> for GeneratedVisitor {
            type Value = QueuePush;

            fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                formatter.write_str("struct baton.log.v1.QueuePush")
            }

            fn visit_map<V>(self, mut map_: V) -> std::result::Result<QueuePush, V::Error>
                where
                    V: serde::de::MapAccess<'de>,
            {
                let mut payload__ = None;
                let mut priority__ = None;
                let mut due__ = None;
                let mut group__ = None;
                let mut key__ = None;
                let mut headers__ = None;
                let mut attempts__ = None;
                let mut time_limit_ms__ = None;
                let mut on_duplicate__ = None;
                let mut tenant__ = None;
                let mut part_of__ = None;
                let mut after__ = None;
                let mut allows_empty_set__ = None;
                while let Some(k) = map_.next_key()? {
                    match k {
                        GeneratedField::Payload => {
                            if payload__.is_some() {
                                return Err(serde::de::Error::duplicate_field("payload"));
                            }
                            payload__ = 
                                Some(map_.next_value::<::pbjson::private::BytesDeserialize<_>>()?.0)
                            ;
                        }
                        GeneratedField::Priority => {
                            if priority__.is_some() {
                                return Err(serde::de::Error::duplicate_field("priority"));
                            }
                            priority__ = 
                                Some(map_.next_value::<::pbjson::private::NumberDeserialize<_>>()?.0)
                            ;
                        }
                        GeneratedField::Due => {
                            if due__.is_some() {
                                return Err(serde::de::Error::duplicate_field("due"));
                            }
                            due__ = 
                                Some(map_.next_value::<::pbjson::private::NumberDeserialize<_>>()?.0)
                            ;
                        }
                        GeneratedField::Group => {
                            if group__.is_some() {
                                return Err(serde::de::Error::duplicate_field("group"));
                            }
                            group__ = Some(map_.next_value()?);
                        }
                        GeneratedField::Key => {
                            if key__.is_some() {
                                return Err(serde::de::Error::duplicate_field("key"));
                            }
                            key__ = Some(map_.next_value()?);
                        }
                        GeneratedField::Headers => {
                            if headers__.is_some() {
                                return Err(serde::de::Error::duplicate_field("headers"));
                            }
                            headers__ = Some(
                                map_.next_value::<std::collections::BTreeMap<_, _>>()?
                            );
                        }
                        GeneratedField::Attempts => {
                            if attempts__.is_some() {
                                return Err(serde::de::Error::duplicate_field("attempts"));
                            }
                            attempts__ = 
                                Some(map_.next_value::<::pbjson::private::NumberDeserialize<_>>()?.0)
                            ;
                        }
                        GeneratedField::TimeLimitMs => {
                            if time_limit_ms__.is_some() {
                                return Err(serde::de::Error::duplicate_field("timeLimitMs"));
                            }
                            time_limit_ms__ = 
                                Some(map_.next_value::<::pbjson::private::NumberDeserialize<_>>()?.0)
                            ;
                        }
                        GeneratedField::OnDuplicate => {
                            if on_duplicate__.is_some() {
                                return Err(serde::de::Error::duplicate_field("onDuplicate"));
                            }
                            on_duplicate__ = 
                                Some(map_.next_value::<::pbjson::private::NumberDeserialize<_>>()?.0)
                            ;
                        }
                        GeneratedField::Tenant => {
                            if tenant__.is_some() {
                                return Err(serde::de::Error::duplicate_field("tenant"));
                            }
                            tenant__ = Some(map_.next_value()?);
                        }
                        GeneratedField::PartOf => {
                            if part_of__.is_some() {
                                return Err(serde::de::Error::duplicate_field("partOf"));
                            }
                            part_of__ = Some(map_.next_value()?);
                        }
                        GeneratedField::After => {
                            if after__.is_some() {
                                return Err(serde::de::Error::duplicate_field("after"));
                            }
                            after__ = Some(map_.next_value()?);
                        }
                        GeneratedField::AllowsEmptySet => {
                            if allows_empty_set__.is_some() {
                                return Err(serde::de::Error::duplicate_field("allowsEmptySet"));
                            }
                            allows_empty_set__ = Some(map_.next_value()?);
                        }
                    }
                }
                Ok(QueuePush {
                    payload: payload__.unwrap_or_default(),
                    priority: priority__.unwrap_or_default(),
                    due: due__.unwrap_or_default(),
                    group: group__.unwrap_or_default(),
                    key: key__.unwrap_or_default(),
                    headers: headers__.unwrap_or_default(),
                    attempts: attempts__.unwrap_or_default(),
                    time_limit_ms: time_limit_ms__.unwrap_or_default(),
                    on_duplicate: on_duplicate__.unwrap_or_default(),
                    tenant: tenant__.unwrap_or_default(),
                    part_of: part_of__.unwrap_or_default(),
                    after: after__.unwrap_or_default(),
                    allows_empty_set: allows_empty_set__.unwrap_or_default(),
                })
            }
        }
        deserializer.deserialize_struct("baton.log.v1.QueuePush", FIELDS, GeneratedVisitor)
    }
}
impl serde::Serialize for QueueStep {
    #[allow(deprecated)]
    fn serialize<S>(&self, serializer: S) -> std::result::Result<S::Ok, S::Error>
    where
        S: serde::Serializer,
    {
        use serde::ser::SerializeStruct;
        let mut len = 0;
        if !self.queue.is_empty() {
            len += 1;
        }
        if self.now != 0 {
            len += 1;
        }
        if self.seed != 0 {
            len += 1;
        }
        if !self.push.is_empty() {
            len += 1;
        }
        if self.capacity != 0 {
            len += 1;
        }
        if !self.finish.is_empty() {
            len += 1;
        }
        if !self.claims.is_empty() {
            len += 1;
        }
        if self.has_job_options {
            len += 1;
        }
        if self.rules != 0 {
            len += 1;
        }
        let mut struct_ser = serializer.serialize_struct("baton.log.v1.QueueStep", len)?;
        if !self.queue.is_empty() {
            struct_ser.serialize_field("queue", &self.queue)?;
        }
        if self.now != 0 {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("now", ToString::to_string(&self.now).as_str())?;
        }
        if self.seed != 0 {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("seed", ToString::to_string(&self.seed).as_str())?;
        }
        if !self.push.is_empty() {
            struct_ser.serialize_field("push", &self.push)?;
        }
        if self.capacity != 0 {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("capacity", ToString::to_string(&self.capacity).as_str())?;
        }
        if !self.finish.is_empty() {
            struct_ser.serialize_field("finish", &self.finish)?;
        }
        if !self.claims.is_empty() {
            struct_ser.serialize_field("claims", &self.claims)?;
        }
        if self.has_job_options {
            struct_ser.serialize_field("hasJobOptions", &self.has_job_options)?;
        }
        if self.rules != 0 {
            struct_ser.serialize_field("rules", &self.rules)?;
        }
        struct_ser.end()
    }
}
impl<'de> serde::Deserialize<'de> for QueueStep {
    #[allow(deprecated)]
    fn deserialize<D>(deserializer: D) -> std::result::Result<Self, D::Error>
    where
        D: serde::Deserializer<'de>,
    {
        const FIELDS: &[&str] = &[
            "queue",
            "now",
            "seed",
            "push",
            "capacity",
            "finish",
            "claims",
            "has_job_options",
            "hasJobOptions",
            "rules",
        ];

        #[allow(clippy::enum_variant_names)]
        enum GeneratedField {
            Queue,
            Now,
            Seed,
            Push,
            Capacity,
            Finish,
            Claims,
            HasJobOptions,
            Rules,
        }
        impl<'de> serde::Deserialize<'de> for GeneratedField {
            fn deserialize<D>(deserializer: D) -> std::result::Result<GeneratedField, D::Error>
            where
                D: serde::Deserializer<'de>,
            {
                struct GeneratedVisitor;

                impl serde::de::Visitor<'_> for GeneratedVisitor {
                    type Value = GeneratedField;

                    fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                        write!(formatter, "expected one of: {:?}", &FIELDS)
                    }

                    #[allow(unused_variables)]
                    fn visit_str<E>(self, value: &str) -> std::result::Result<GeneratedField, E>
                    where
                        E: serde::de::Error,
                    {
                        match value {
                            "queue" => Ok(GeneratedField::Queue),
                            "now" => Ok(GeneratedField::Now),
                            "seed" => Ok(GeneratedField::Seed),
                            "push" => Ok(GeneratedField::Push),
                            "capacity" => Ok(GeneratedField::Capacity),
                            "finish" => Ok(GeneratedField::Finish),
                            "claims" => Ok(GeneratedField::Claims),
                            "hasJobOptions" | "has_job_options" => Ok(GeneratedField::HasJobOptions),
                            "rules" => Ok(GeneratedField::Rules),
                            _ => Err(serde::de::Error::unknown_field(value, FIELDS)),
                        }
                    }
                }
                deserializer.deserialize_identifier(GeneratedVisitor)
            }
        }
        struct GeneratedVisitor;
        impl<'de> serde::de::Visitor<'de> for GeneratedVisitor {
            type Value = QueueStep;

            fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                formatter.write_str("struct baton.log.v1.QueueStep")
            }

            fn visit_map<V>(self, mut map_: V) -> std::result::Result<QueueStep, V::Error>
                where
                    V: serde::de::MapAccess<'de>,
            {
                let mut queue__ = None;
                let mut now__ = None;
                let mut seed__ = None;
                let mut push__ = None;
                let mut capacity__ = None;
                let mut finish__ = None;
                let mut claims__ = None;
                let mut has_job_options__ = None;
                let mut rules__ = None;
                while let Some(k) = map_.next_key()? {
                    match k {
                        GeneratedField::Queue => {
                            if queue__.is_some() {
                                return Err(serde::de::Error::duplicate_field("queue"));
                            }
                            queue__ = Some(map_.next_value()?);
                        }
                        GeneratedField::Now => {
                            if now__.is_some() {
                                return Err(serde::de::Error::duplicate_field("now"));
                            }
                            now__ = 
                                Some(map_.next_value::<::pbjson::private::NumberDeserialize<_>>()?.0)
                            ;
                        }
                        GeneratedField::Seed => {
                            if seed__.is_some() {
                                return Err(serde::de::Error::duplicate_field("seed"));
                            }
                            seed__ = 
                                Some(map_.next_value::<::pbjson::private::NumberDeserialize<_>>()?.0)
                            ;
                        }
                        GeneratedField::Push => {
                            if push__.is_some() {
                                return Err(serde::de::Error::duplicate_field("push"));
                            }
                            push__ = Some(map_.next_value()?);
                        }
                        GeneratedField::Capacity => {
                            if capacity__.is_some() {
                                return Err(serde::de::Error::duplicate_field("capacity"));
                            }
                            capacity__ = 
                                Some(map_.next_value::<::pbjson::private::NumberDeserialize<_>>()?.0)
                            ;
                        }
                        GeneratedField::Finish => {
                            if finish__.is_some() {
                                return Err(serde::de::Error::duplicate_field("finish"));
                            }
                            finish__ = Some(map_.next_value()?);
                        }
                        GeneratedField::Claims => {
                            if claims__.is_some() {
                                return Err(serde::de::Error::duplicate_field("claims"));
                            }
                            claims__ = Some(map_.next_value()?);
                        }
                        GeneratedField::HasJobOptions => {
                            if has_job_options__.is_some() {
                                return Err(serde::de::Error::duplicate_field("hasJobOptions"));
                            }
                            has_job_options__ = Some(map_.next_value()?);
                        }
                        GeneratedField::Rules => {
                            if rules__.is_some() {
                                return Err(serde::de::Error::duplicate_field("rules"));
                            }
                            rules__ = 
                                Some(map_.next_value::<::pbjson::private::NumberDeserialize<_>>()?.0)
                            ;
                        }
                    }
                }
                Ok(QueueStep {
                    queue: queue__.unwrap_or_default(),
                    now: now__.unwrap_or_default(),
                    seed: seed__.unwrap_or_default(),
                    push: push__.unwrap_or_default(),
                    capacity: capacity__.unwrap_or_default(),
                    finish: finish__.unwrap_or_default(),
                    claims: claims__.unwrap_or_default(),
                    has_job_options: has_job_options__.unwrap_or_default(),
                    rules: rules__.unwrap_or_default(),
                })
            }
        }
        deserializer.deserialize_struct("baton.log.v1.QueueStep", FIELDS, GeneratedVisitor)
    }
}
impl serde::Serialize for QueueStepResult {
    #[allow(deprecated)]
    fn serialize<S>(&self, serializer: S) -> std::result::Result<S::Ok, S::Error>
    where
        S: serde::Serializer,
    {
        use serde::ser::SerializeStruct;
        let mut len = 0;
        if self.now != 0 {
            len += 1;
        }
        if self.seed != 0 {
            len += 1;
        }
        if self.is_full {
            len += 1;
        }
        if !self.duplicates.is_empty() {
            len += 1;
        }
        if !self.finished.is_empty() {
            len += 1;
        }
        if !self.deliveries.is_empty() {
            len += 1;
        }
        if self.is_incomplete {
            len += 1;
        }
        if self.finished_at != 0 {
            len += 1;
        }
        let mut struct_ser = serializer.serialize_struct("baton.log.v1.QueueStepResult", len)?;
        if self.now != 0 {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("now", ToString::to_string(&self.now).as_str())?;
        }
        if self.seed != 0 {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("seed", ToString::to_string(&self.seed).as_str())?;
        }
        if self.is_full {
            struct_ser.serialize_field("isFull", &self.is_full)?;
        }
        if !self.duplicates.is_empty() {
            struct_ser.serialize_field("duplicates", &self.duplicates)?;
        }
        if !self.finished.is_empty() {
            struct_ser.serialize_field("finished", &self.finished)?;
        }
        if !self.deliveries.is_empty() {
            struct_ser.serialize_field("deliveries", &self.deliveries)?;
        }
        if self.is_incomplete {
            struct_ser.serialize_field("isIncomplete", &self.is_incomplete)?;
        }
        if self.finished_at != 0 {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("finishedAt", ToString::to_string(&self.finished_at).as_str())?;
        }
        struct_ser.end()
    }
}
impl<'de> serde::Deserialize<'de> for QueueStepResult {
    #[allow(deprecated)]
    fn deserialize<D>(deserializer: D) -> std::result::Result<Self, D::Error>
    where
        D: serde::Deserializer<'de>,
    {
        const FIELDS: &[&str] = &[
            "now",
            "seed",
            "is_full",
            "isFull",
            "duplicates",
            "finished",
            "deliveries",
            "is_incomplete",
            "isIncomplete",
            "finished_at",
            "finishedAt",
        ];

        #[allow(clippy::enum_variant_names)]
        enum GeneratedField {
            Now,
            Seed,
            IsFull,
            Duplicates,
            Finished,
            Deliveries,
            IsIncomplete,
            FinishedAt,
        }
        impl<'de> serde::Deserialize<'de> for GeneratedField {
            fn deserialize<D>(deserializer: D) -> std::result::Result<GeneratedField, D::Error>
            where
                D: serde::Deserializer<'de>,
            {
                struct GeneratedVisitor;

                impl serde::de::Visitor<'_> for GeneratedVisitor {
                    type Value = GeneratedField;

                    fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                        write!(formatter, "expected one of: {:?}", &FIELDS)
                    }

                    #[allow(unused_variables)]
                    fn visit_str<E>(self, value: &str) -> std::result::Result<GeneratedField, E>
                    where
                        E: serde::de::Error,
                    {
                        match value {
                            "now" => Ok(GeneratedField::Now),
                            "seed" => Ok(GeneratedField::Seed),
                            "isFull" | "is_full" => Ok(GeneratedField::IsFull),
                            "duplicates" => Ok(GeneratedField::Duplicates),
                            "finished" => Ok(GeneratedField::Finished),
                            "deliveries" => Ok(GeneratedField::Deliveries),
                            "isIncomplete" | "is_incomplete" => Ok(GeneratedField::IsIncomplete),
                            "finishedAt" | "finished_at" => Ok(GeneratedField::FinishedAt),
                            _ => Err(serde::de::Error::unknown_field(value, FIELDS)),
                        }
                    }
                }
                deserializer.deserialize_identifier(GeneratedVisitor)
            }
        }
        struct GeneratedVisitor;
        impl<'de> serde::de::Visitor<'de> for GeneratedVisitor {
            type Value = QueueStepResult;

            fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                formatter.write_str("struct baton.log.v1.QueueStepResult")
            }

            fn visit_map<V>(self, mut map_: V) -> std::result::Result<QueueStepResult, V::Error>
                where
                    V: serde::de::MapAccess<'de>,
            {
                let mut now__ = None;
                let mut seed__ = None;
                let mut is_full__ = None;
                let mut duplicates__ = None;
                let mut finished__ = None;
                let mut deliveries__ = None;
                let mut is_incomplete__ = None;
                let mut finished_at__ = None;
                while let Some(k) = map_.next_key()? {
                    match k {
                        GeneratedField::Now => {
                            if now__.is_some() {
                                return Err(serde::de::Error::duplicate_field("now"));
                            }
                            now__ = 
                                Some(map_.next_value::<::pbjson::private::NumberDeserialize<_>>()?.0)
                            ;
                        }
                        GeneratedField::Seed => {
                            if seed__.is_some() {
                                return Err(serde::de::Error::duplicate_field("seed"));
                            }
                            seed__ = 
                                Some(map_.next_value::<::pbjson::private::NumberDeserialize<_>>()?.0)
                            ;
                        }
                        GeneratedField::IsFull => {
                            if is_full__.is_some() {
                                return Err(serde::de::Error::duplicate_field("isFull"));
                            }
                            is_full__ = Some(map_.next_value()?);
                        }
                        GeneratedField::Duplicates => {
                            if duplicates__.is_some() {
                                return Err(serde::de::Error::duplicate_field("duplicates"));
                            }
                            duplicates__ = Some(map_.next_value()?);
                        }
                        GeneratedField::Finished => {
                            if finished__.is_some() {
                                return Err(serde::de::Error::duplicate_field("finished"));
                            }
                            finished__ = Some(map_.next_value()?);
                        }
                        GeneratedField::Deliveries => {
                            if deliveries__.is_some() {
                                return Err(serde::de::Error::duplicate_field("deliveries"));
                            }
                            deliveries__ = Some(map_.next_value()?);
                        }
                        GeneratedField::IsIncomplete => {
                            if is_incomplete__.is_some() {
                                return Err(serde::de::Error::duplicate_field("isIncomplete"));
                            }
                            is_incomplete__ = Some(map_.next_value()?);
                        }
                        GeneratedField::FinishedAt => {
                            if finished_at__.is_some() {
                                return Err(serde::de::Error::duplicate_field("finishedAt"));
                            }
                            finished_at__ = 
                                Some(map_.next_value::<::pbjson::private::NumberDeserialize<_>>()?.0)
                            ;
                        }
                    }
                }
                Ok(QueueStepResult {
                    now: now__.unwrap_or_default(),
                    seed: seed__.unwrap_or_default(),
                    is_full: is_full__.unwrap_or_default(),
                    duplicates: duplicates__.unwrap_or_default(),
                    finished: finished__.unwrap_or_default(),
                    deliveries: deliveries__.unwrap_or_default(),
                    is_incomplete: is_incomplete__.unwrap_or_default(),
                    finished_at: finished_at__.unwrap_or_default(),
                })
            }
        }
        deserializer.deserialize_struct("baton.log.v1.QueueStepResult", FIELDS, GeneratedVisitor)
    }
}
impl serde::Serialize for QueueWrite {
    #[allow(deprecated)]
    fn serialize<S>(&self, serializer: S) -> std::result::Result<S::Ok, S::Error>
    where
        S: serde::Serializer,
    {
        use serde::ser::SerializeStruct;
        let mut len = 0;
        if !self.key.is_empty() {
            len += 1;
        }
        if !self.value.is_empty() {
            len += 1;
        }
        let mut struct_ser = serializer.serialize_struct("baton.log.v1.QueueWrite", len)?;
        if !self.key.is_empty() {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("key", pbjson::private::base64::encode(&self.key).as_str())?;
        }
        if !self.value.is_empty() {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("value", pbjson::private::base64::encode(&self.value).as_str())?;
        }
        struct_ser.end()
    }
}
impl<'de> serde::Deserialize<'de> for QueueWrite {
    #[allow(deprecated)]
    fn deserialize<D>(deserializer: D) -> std::result::Result<Self, D::Error>
    where
        D: serde::Deserializer<'de>,
    {
        const FIELDS: &[&str] = &[
            "key",
            "value",
        ];

        #[allow(clippy::enum_variant_names)]
        enum GeneratedField {
            Key,
            Value,
        }
        impl<'de> serde::Deserialize<'de> for GeneratedField {
            fn deserialize<D>(deserializer: D) -> std::result::Result<GeneratedField, D::Error>
            where
                D: serde::Deserializer<'de>,
            {
                struct GeneratedVisitor;

                impl serde::de::Visitor<'_> for GeneratedVisitor {
                    type Value = GeneratedField;

                    fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                        write!(formatter, "expected one of: {:?}", &FIELDS)
                    }

                    #[allow(unused_variables)]
                    fn visit_str<E>(self, value: &str) -> std::result::Result<GeneratedField, E>
                    where
                        E: serde::de::Error,
                    {
                        match value {
                            "key" => Ok(GeneratedField::Key),
                            "value" => Ok(GeneratedField::Value),
                            _ => Err(serde::de::Error::unknown_field(value, FIELDS)),
                        }
                    }
                }
                deserializer.deserialize_identifier(GeneratedVisitor)
            }
        }
        struct GeneratedVisitor;
        impl<'de> serde::de::Visitor<'de> for GeneratedVisitor {
            type Value = QueueWrite;

            fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                formatter.write_str("struct baton.log.v1.QueueWrite")
            }

            fn visit_map<V>(self, mut map_: V) -> std::result::Result<QueueWrite, V::Error>
                where
                    V: serde::de::MapAccess<'de>,
            {
                let mut key__ = None;
                let mut value__ = None;
                while let Some(k) = map_.next_key()? {
                    match k {
                        GeneratedField::Key => {
                            if key__.is_some() {
                                return Err(serde::de::Error::duplicate_field("key"));
                            }
                            key__ = 
                                Some(map_.next_value::<::pbjson::private::BytesDeserialize<_>>()?.0)
                            ;
                        }
                        GeneratedField::Value => {
                            if value__.is_some() {
                                return Err(serde::de::Error::duplicate_field("value"));
                            }
                            value__ = 
                                Some(map_.next_value::<::pbjson::private::BytesDeserialize<_>>()?.0)
                            ;
                        }
                    }
                }
                Ok(QueueWrite {
                    key: key__.unwrap_or_default(),
                    value: value__.unwrap_or_default(),
                })
            }
        }
        deserializer.deserialize_struct("baton.log.v1.QueueWrite", FIELDS, GeneratedVisitor)
    }
}
impl serde::Serialize for QuotaLimits {
    #[allow(deprecated)]
    fn serialize<S>(&self, serializer: S) -> std::result::Result<S::Ok, S::Error>
    where
        S: serde::Serializer,
    {
        use serde::ser::SerializeStruct;
        let mut len = 0;
        if self.max_bytes.is_some() {
            len += 1;
        }
        if self.max_keys.is_some() {
            len += 1;
        }
        if self.rate != 0 {
            len += 1;
        }
        if self.burst != 0 {
            len += 1;
        }
        let mut struct_ser = serializer.serialize_struct("baton.log.v1.QuotaLimits", len)?;
        if let Some(v) = self.max_bytes.as_ref() {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("maxBytes", ToString::to_string(&v).as_str())?;
        }
        if let Some(v) = self.max_keys.as_ref() {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("maxKeys", ToString::to_string(&v).as_str())?;
        }
        if self.rate != 0 {
            struct_ser.serialize_field("rate", &self.rate)?;
        }
        if self.burst != 0 {
            struct_ser.serialize_field("burst", &self.burst)?;
        }
        struct_ser.end()
    }
}
impl<'de> serde::Deserialize<'de> for QuotaLimits {
    #[allow(deprecated)]
    fn deserialize<D>(deserializer: D) -> std::result::Result<Self, D::Error>
    where
        D: serde::Deserializer<'de>,
    {
        const FIELDS: &[&str] = &[
            "max_bytes",
            "maxBytes",
            "max_keys",
            "maxKeys",
            "rate",
            "burst",
        ];

        #[allow(clippy::enum_variant_names)]
        enum GeneratedField {
            MaxBytes,
            MaxKeys,
            Rate,
            Burst,
        }
        impl<'de> serde::Deserialize<'de> for GeneratedField {
            fn deserialize<D>(deserializer: D) -> std::result::Result<GeneratedField, D::Error>
            where
                D: serde::Deserializer<'de>,
            {
                struct GeneratedVisitor;

                impl serde::de::Visitor<'_> for GeneratedVisitor {
                    type Value = GeneratedField;

                    fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                        write!(formatter, "expected one of: {:?}", &FIELDS)
                    }

                    #[allow(unused_variables)]
                    fn visit_str<E>(self, value: &str) -> std::result::Result<GeneratedField, E>
                    where
                        E: serde::de::Error,
                    {
                        match value {
                            "maxBytes" | "max_bytes" => Ok(GeneratedField::MaxBytes),
                            "maxKeys" | "max_keys" => Ok(GeneratedField::MaxKeys),
                            "rate" => Ok(GeneratedField::Rate),
                            "burst" => Ok(GeneratedField::Burst),
                            _ => Err(serde::de::Error::unknown_field(value, FIELDS)),
                        }
                    }
                }
                deserializer.deserialize_identifier(GeneratedVisitor)
            }
        }
        struct GeneratedVisitor;
        impl<'de> serde::de::Visitor<'de> for GeneratedVisitor {
            type Value = QuotaLimits;

            fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                formatter.write_str("struct baton.log.v1.QuotaLimits")
            }

            fn visit_map<V>(self, mut map_: V) -> std::result::Result<QuotaLimits, V::Error>
                where
                    V: serde::de::MapAccess<'de>,
            {
                let mut max_bytes__ = None;
                let mut max_keys__ = None;
                let mut rate__ = None;
                let mut burst__ = None;
                while let Some(k) = map_.next_key()? {
                    match k {
                        GeneratedField::MaxBytes => {
                            if max_bytes__.is_some() {
                                return Err(serde::de::Error::duplicate_field("maxBytes"));
                            }
                            max_bytes__ = 
                                map_.next_value::<::std::option::Option<::pbjson::private::NumberDeserialize<_>>>()?.map(|x| x.0)
                            ;
                        }
                        GeneratedField::MaxKeys => {
                            if max_keys__.is_some() {
                                return Err(serde::de::Error::duplicate_field("maxKeys"));
                            }
                            max_keys__ = 
                                map_.next_value::<::std::option::Option<::pbjson::private::NumberDeserialize<_>>>()?.map(|x| x.0)
                            ;
                        }
                        GeneratedField::Rate => {
                            if rate__.is_some() {
                                return Err(serde::de::Error::duplicate_field("rate"));
                            }
                            rate__ = 
                                Some(map_.next_value::<::pbjson::private::NumberDeserialize<_>>()?.0)
                            ;
                        }
                        GeneratedField::Burst => {
                            if burst__.is_some() {
                                return Err(serde::de::Error::duplicate_field("burst"));
                            }
                            burst__ = 
                                Some(map_.next_value::<::pbjson::private::NumberDeserialize<_>>()?.0)
                            ;
                        }
                    }
                }
                Ok(QuotaLimits {
                    max_bytes: max_bytes__,
                    max_keys: max_keys__,
                    rate: rate__.unwrap_or_default(),
                    burst: burst__.unwrap_or_default(),
                })
            }
        }
        deserializer.deserialize_struct("baton.log.v1.QuotaLimits", FIELDS, GeneratedVisitor)
    }
}
impl serde::Serialize for QuotaSubject {
    #[allow(deprecated)]
    fn serialize<S>(&self, serializer: S) -> std::result::Result<S::Ok, S::Error>
    where
        S: serde::Serializer,
    {
        use serde::ser::SerializeStruct;
        let mut len = 0;
        if !self.prefix.is_empty() {
            len += 1;
        }
        if !self.user.is_empty() {
            len += 1;
        }
        let mut struct_ser = serializer.serialize_struct("baton.log.v1.QuotaSubject", len)?;
        if !self.prefix.is_empty() {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("prefix", pbjson::private::base64::encode(&self.prefix).as_str())?;
        }
        if !self.user.is_empty() {
            struct_ser.serialize_field("user", &self.user)?;
        }
        struct_ser.end()
    }
}
impl<'de> serde::Deserialize<'de> for QuotaSubject {
    #[allow(deprecated)]
    fn deserialize<D>(deserializer: D) -> std::result::Result<Self, D::Error>
    where
        D: serde::Deserializer<'de>,
    {
        const FIELDS: &[&str] = &[
            "prefix",
            "user",
        ];

        #[allow(clippy::enum_variant_names)]
        enum GeneratedField {
            Prefix,
            User,
        }
        impl<'de> serde::Deserialize<'de> for GeneratedField {
            fn deserialize<D>(deserializer: D) -> std::result::Result<GeneratedField, D::Error>
            where
                D: serde::Deserializer<'de>,
            {
                struct GeneratedVisitor;

                impl serde::de::Visitor<'_> for GeneratedVisitor {
                    type Value = GeneratedField;

                    fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                        write!(formatter, "expected one of: {:?}", &FIELDS)
                    }

                    #[allow(unused_variables)]
                    fn visit_str<E>(self, value: &str) -> std::result::Result<GeneratedField, E>
                    where
                        E: serde::de::Error,
                    {
                        match value {
                            "prefix" => Ok(GeneratedField::Prefix),
                            "user" => Ok(GeneratedField::User),
                            _ => Err(serde::de::Error::unknown_field(value, FIELDS)),
                        }
                    }
                }
                deserializer.deserialize_identifier(GeneratedVisitor)
            }
        }
        struct GeneratedVisitor;
        impl<'de> serde::de::Visitor<'de> for GeneratedVisitor {
            type Value = QuotaSubject;

            fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                formatter.write_str("struct baton.log.v1.QuotaSubject")
            }

            fn visit_map<V>(self, mut map_: V) -> std::result::Result<QuotaSubject, V::Error>
                where
                    V: serde::de::MapAccess<'de>,
            {
                let mut prefix__ = None;
                let mut user__ = None;
                while let Some(k) = map_.next_key()? {
                    match k {
                        GeneratedField::Prefix => {
                            if prefix__.is_some() {
                                return Err(serde::de::Error::duplicate_field("prefix"));
                            }
                            prefix__ = 
                                Some(map_.next_value::<::pbjson::private::BytesDeserialize<_>>()?.0)
                            ;
                        }
                        GeneratedField::User => {
                            if user__.is_some() {
                                return Err(serde::de::Error::duplicate_field("user"));
                            }
                            user__ = Some(map_.next_value()?);
                        }
                    }
                }
                Ok(QuotaSubject {
                    prefix: prefix__.unwrap_or_default(),
                    user: user__.unwrap_or_default(),
                })
            }
        }
        deserializer.deserialize_struct("baton.log.v1.QuotaSubject", FIELDS, GeneratedVisitor)
    }
}
impl serde::Serialize for ReleaseHold {
    #[allow(deprecated)]
    fn serialize<S>(&self, serializer: S) -> std::result::Result<S::Ok, S::Error>
    where
        S: serde::Serializer,
    {
        use serde::ser::SerializeStruct;
        let mut len = 0;
        if self.lease != 0 {
            len += 1;
        }
        if self.id != 0 {
            len += 1;
        }
        if self.token != 0 {
            len += 1;
        }
        if !self.keys.is_empty() {
            len += 1;
        }
        if self.parent != 0 {
            len += 1;
        }
        let mut struct_ser = serializer.serialize_struct("baton.log.v1.ReleaseHold", len)?;
        if self.lease != 0 {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("lease", ToString::to_string(&self.lease).as_str())?;
        }
        if self.id != 0 {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("id", ToString::to_string(&self.id).as_str())?;
        }
        if self.token != 0 {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("token", ToString::to_string(&self.token).as_str())?;
        }
        if !self.keys.is_empty() {
            struct_ser.serialize_field("keys", &self.keys.iter().map(pbjson::private::base64::encode).collect::<Vec<_>>())?;
        }
        if self.parent != 0 {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("parent", ToString::to_string(&self.parent).as_str())?;
        }
        struct_ser.end()
    }
}
impl<'de> serde::Deserialize<'de> for ReleaseHold {
    #[allow(deprecated)]
    fn deserialize<D>(deserializer: D) -> std::result::Result<Self, D::Error>
    where
        D: serde::Deserializer<'de>,
    {
        const FIELDS: &[&str] = &[
            "lease",
            "id",
            "token",
            "keys",
            "parent",
        ];

        #[allow(clippy::enum_variant_names)]
        enum GeneratedField {
            Lease,
            Id,
            Token,
            Keys,
            Parent,
        }
        impl<'de> serde::Deserialize<'de> for GeneratedField {
            fn deserialize<D>(deserializer: D) -> std::result::Result<GeneratedField, D::Error>
            where
                D: serde::Deserializer<'de>,
            {
                struct GeneratedVisitor;

                impl serde::de::Visitor<'_> for GeneratedVisitor {
                    type Value = GeneratedField;

                    fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                        write!(formatter, "expected one of: {:?}", &FIELDS)
                    }

                    #[allow(unused_variables)]
                    fn visit_str<E>(self, value: &str) -> std::result::Result<GeneratedField, E>
                    where
                        E: serde::de::Error,
                    {
                        match value {
                            "lease" => Ok(GeneratedField::Lease),
                            "id" => Ok(GeneratedField::Id),
                            "token" => Ok(GeneratedField::Token),
                            "keys" => Ok(GeneratedField::Keys),
                            "parent" => Ok(GeneratedField::Parent),
                            _ => Err(serde::de::Error::unknown_field(value, FIELDS)),
                        }
                    }
                }
                deserializer.deserialize_identifier(GeneratedVisitor)
            }
        }
        struct GeneratedVisitor;
        impl<'de> serde::de::Visitor<'de> for GeneratedVisitor {
            type Value = ReleaseHold;

            fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                formatter.write_str("struct baton.log.v1.ReleaseHold")
            }

            fn visit_map<V>(self, mut map_: V) -> std::result::Result<ReleaseHold, V::Error>
                where
                    V: serde::de::MapAccess<'de>,
            {
                let mut lease__ = None;
                let mut id__ = None;
                let mut token__ = None;
                let mut keys__ = None;
                let mut parent__ = None;
                while let Some(k) = map_.next_key()? {
                    match k {
                        GeneratedField::Lease => {
                            if lease__.is_some() {
                                return Err(serde::de::Error::duplicate_field("lease"));
                            }
                            lease__ = 
                                Some(map_.next_value::<::pbjson::private::NumberDeserialize<_>>()?.0)
                            ;
                        }
                        GeneratedField::Id => {
                            if id__.is_some() {
                                return Err(serde::de::Error::duplicate_field("id"));
                            }
                            id__ = 
                                Some(map_.next_value::<::pbjson::private::NumberDeserialize<_>>()?.0)
                            ;
                        }
                        GeneratedField::Token => {
                            if token__.is_some() {
                                return Err(serde::de::Error::duplicate_field("token"));
                            }
                            token__ = 
                                Some(map_.next_value::<::pbjson::private::NumberDeserialize<_>>()?.0)
                            ;
                        }
                        GeneratedField::Keys => {
                            if keys__.is_some() {
                                return Err(serde::de::Error::duplicate_field("keys"));
                            }
                            keys__ = 
                                Some(map_.next_value::<Vec<::pbjson::private::BytesDeserialize<_>>>()?
                                    .into_iter().map(|x| x.0).collect())
                            ;
                        }
                        GeneratedField::Parent => {
                            if parent__.is_some() {
                                return Err(serde::de::Error::duplicate_field("parent"));
                            }
                            parent__ = 
                                Some(map_.next_value::<::pbjson::private::NumberDeserialize<_>>()?.0)
                            ;
                        }
                    }
                }
                Ok(ReleaseHold {
                    lease: lease__.unwrap_or_default(),
                    id: id__.unwrap_or_default(),
                    token: token__.unwrap_or_default(),
                    keys: keys__.unwrap_or_default(),
                    parent: parent__.unwrap_or_default(),
                })
            }
        }
        deserializer.deserialize_struct("baton.log.v1.ReleaseHold", FIELDS, GeneratedVisitor)
    }
}
impl serde::Serialize for RemoveGuard {
    #[allow(deprecated)]
    fn serialize<S>(&self, serializer: S) -> std::result::Result<S::Ok, S::Error>
    where
        S: serde::Serializer,
    {
        use serde::ser::SerializeStruct;
        let mut len = 0;
        if !self.prefix.is_empty() {
            len += 1;
        }
        let mut struct_ser = serializer.serialize_struct("baton.log.v1.RemoveGuard", len)?;
        if !self.prefix.is_empty() {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("prefix", pbjson::private::base64::encode(&self.prefix).as_str())?;
        }
        struct_ser.end()
    }
}
impl<'de> serde::Deserialize<'de> for RemoveGuard {
    #[allow(deprecated)]
    fn deserialize<D>(deserializer: D) -> std::result::Result<Self, D::Error>
    where
        D: serde::Deserializer<'de>,
    {
        const FIELDS: &[&str] = &[
            "prefix",
        ];

        #[allow(clippy::enum_variant_names)]
        enum GeneratedField {
            Prefix,
        }
        impl<'de> serde::Deserialize<'de> for GeneratedField {
            fn deserialize<D>(deserializer: D) -> std::result::Result<GeneratedField, D::Error>
            where
                D: serde::Deserializer<'de>,
            {
                struct GeneratedVisitor;

                impl serde::de::Visitor<'_> for GeneratedVisitor {
                    type Value = GeneratedField;

                    fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                        write!(formatter, "expected one of: {:?}", &FIELDS)
                    }

                    #[allow(unused_variables)]
                    fn visit_str<E>(self, value: &str) -> std::result::Result<GeneratedField, E>
                    where
                        E: serde::de::Error,
                    {
                        match value {
                            "prefix" => Ok(GeneratedField::Prefix),
                            _ => Err(serde::de::Error::unknown_field(value, FIELDS)),
                        }
                    }
                }
                deserializer.deserialize_identifier(GeneratedVisitor)
            }
        }
        struct GeneratedVisitor;
        impl<'de> serde::de::Visitor<'de> for GeneratedVisitor {
            type Value = RemoveGuard;

            fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                formatter.write_str("struct baton.log.v1.RemoveGuard")
            }

            fn visit_map<V>(self, mut map_: V) -> std::result::Result<RemoveGuard, V::Error>
                where
                    V: serde::de::MapAccess<'de>,
            {
                let mut prefix__ = None;
                while let Some(k) = map_.next_key()? {
                    match k {
                        GeneratedField::Prefix => {
                            if prefix__.is_some() {
                                return Err(serde::de::Error::duplicate_field("prefix"));
                            }
                            prefix__ = 
                                Some(map_.next_value::<::pbjson::private::BytesDeserialize<_>>()?.0)
                            ;
                        }
                    }
                }
                Ok(RemoveGuard {
                    prefix: prefix__.unwrap_or_default(),
                })
            }
        }
        deserializer.deserialize_struct("baton.log.v1.RemoveGuard", FIELDS, GeneratedVisitor)
    }
}
impl serde::Serialize for RemoveQuota {
    #[allow(deprecated)]
    fn serialize<S>(&self, serializer: S) -> std::result::Result<S::Ok, S::Error>
    where
        S: serde::Serializer,
    {
        use serde::ser::SerializeStruct;
        let mut len = 0;
        if self.subject.is_some() {
            len += 1;
        }
        let mut struct_ser = serializer.serialize_struct("baton.log.v1.RemoveQuota", len)?;
        if let Some(v) = self.subject.as_ref() {
            struct_ser.serialize_field("subject", v)?;
        }
        struct_ser.end()
    }
}
impl<'de> serde::Deserialize<'de> for RemoveQuota {
    #[allow(deprecated)]
    fn deserialize<D>(deserializer: D) -> std::result::Result<Self, D::Error>
    where
        D: serde::Deserializer<'de>,
    {
        const FIELDS: &[&str] = &[
            "subject",
        ];

        #[allow(clippy::enum_variant_names)]
        enum GeneratedField {
            Subject,
        }
        impl<'de> serde::Deserialize<'de> for GeneratedField {
            fn deserialize<D>(deserializer: D) -> std::result::Result<GeneratedField, D::Error>
            where
                D: serde::Deserializer<'de>,
            {
                struct GeneratedVisitor;

                impl serde::de::Visitor<'_> for GeneratedVisitor {
                    type Value = GeneratedField;

                    fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                        write!(formatter, "expected one of: {:?}", &FIELDS)
                    }

                    #[allow(unused_variables)]
                    fn visit_str<E>(self, value: &str) -> std::result::Result<GeneratedField, E>
                    where
                        E: serde::de::Error,
                    {
                        match value {
                            "subject" => Ok(GeneratedField::Subject),
                            _ => Err(serde::de::Error::unknown_field(value, FIELDS)),
                        }
                    }
                }
                deserializer.deserialize_identifier(GeneratedVisitor)
            }
        }
        struct GeneratedVisitor;
        impl<'de> serde::de::Visitor<'de> for GeneratedVisitor {
            type Value = RemoveQuota;

            fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                formatter.write_str("struct baton.log.v1.RemoveQuota")
            }

            fn visit_map<V>(self, mut map_: V) -> std::result::Result<RemoveQuota, V::Error>
                where
                    V: serde::de::MapAccess<'de>,
            {
                let mut subject__ = None;
                while let Some(k) = map_.next_key()? {
                    match k {
                        GeneratedField::Subject => {
                            if subject__.is_some() {
                                return Err(serde::de::Error::duplicate_field("subject"));
                            }
                            subject__ = map_.next_value()?;
                        }
                    }
                }
                Ok(RemoveQuota {
                    subject: subject__,
                })
            }
        }
        deserializer.deserialize_struct("baton.log.v1.RemoveQuota", FIELDS, GeneratedVisitor)
    }
}
impl serde::Serialize for SessionBinding {
    #[allow(deprecated)]
    fn serialize<S>(&self, serializer: S) -> std::result::Result<S::Ok, S::Error>
    where
        S: serde::Serializer,
    {
        use serde::ser::SerializeStruct;
        let mut len = 0;
        if !self.user.is_empty() {
            len += 1;
        }
        if !self.token_hash.is_empty() {
            len += 1;
        }
        if self.is_owner {
            len += 1;
        }
        let mut struct_ser = serializer.serialize_struct("baton.log.v1.SessionBinding", len)?;
        if !self.user.is_empty() {
            struct_ser.serialize_field("user", &self.user)?;
        }
        if !self.token_hash.is_empty() {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("tokenHash", pbjson::private::base64::encode(&self.token_hash).as_str())?;
        }
        if self.is_owner {
            struct_ser.serialize_field("isOwner", &self.is_owner)?;
        }
        struct_ser.end()
    }
}
impl<'de> serde::Deserialize<'de> for SessionBinding {
    #[allow(deprecated)]
    fn deserialize<D>(deserializer: D) -> std::result::Result<Self, D::Error>
    where
        D: serde::Deserializer<'de>,
    {
        const FIELDS: &[&str] = &[
            "user",
            "token_hash",
            "tokenHash",
            "is_owner",
            "isOwner",
        ];

        #[allow(clippy::enum_variant_names)]
        enum GeneratedField {
            User,
            TokenHash,
            IsOwner,
        }
        impl<'de> serde::Deserialize<'de> for GeneratedField {
            fn deserialize<D>(deserializer: D) -> std::result::Result<GeneratedField, D::Error>
            where
                D: serde::Deserializer<'de>,
            {
                struct GeneratedVisitor;

                impl serde::de::Visitor<'_> for GeneratedVisitor {
                    type Value = GeneratedField;

                    fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                        write!(formatter, "expected one of: {:?}", &FIELDS)
                    }

                    #[allow(unused_variables)]
                    fn visit_str<E>(self, value: &str) -> std::result::Result<GeneratedField, E>
                    where
                        E: serde::de::Error,
                    {
                        match value {
                            "user" => Ok(GeneratedField::User),
                            "tokenHash" | "token_hash" => Ok(GeneratedField::TokenHash),
                            "isOwner" | "is_owner" => Ok(GeneratedField::IsOwner),
                            _ => Err(serde::de::Error::unknown_field(value, FIELDS)),
                        }
                    }
                }
                deserializer.deserialize_identifier(GeneratedVisitor)
            }
        }
        struct GeneratedVisitor;
        impl<'de> serde::de::Visitor<'de> for GeneratedVisitor {
            type Value = SessionBinding;

            fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                formatter.write_str("struct baton.log.v1.SessionBinding")
            }

            fn visit_map<V>(self, mut map_: V) -> std::result::Result<SessionBinding, V::Error>
                where
                    V: serde::de::MapAccess<'de>,
            {
                let mut user__ = None;
                let mut token_hash__ = None;
                let mut is_owner__ = None;
                while let Some(k) = map_.next_key()? {
                    match k {
                        GeneratedField::User => {
                            if user__.is_some() {
                                return Err(serde::de::Error::duplicate_field("user"));
                            }
                            user__ = Some(map_.next_value()?);
                        }
                        GeneratedField::TokenHash => {
                            if token_hash__.is_some() {
                                return Err(serde::de::Error::duplicate_field("tokenHash"));
                            }
                            token_hash__ = 
                                Some(map_.next_value::<::pbjson::private::BytesDeserialize<_>>()?.0)
                            ;
                        }
                        GeneratedField::IsOwner => {
                            if is_owner__.is_some() {
                                return Err(serde::de::Error::duplicate_field("isOwner"));
                            }
                            is_owner__ = Some(map_.next_value()?);
                        }
                    }
                }
                Ok(SessionBinding {
                    user: user__.unwrap_or_default(),
                    token_hash: token_hash__.unwrap_or_default(),
                    is_owner: is_owner__.unwrap_or_default(),
                })
            }
        }
        deserializer.deserialize_struct("baton.log.v1.SessionBinding", FIELDS, GeneratedVisitor)
    }
}
impl serde::Serialize for SetQuota {
    #[allow(deprecated)]
    fn serialize<S>(&self, serializer: S) -> std::result::Result<S::Ok, S::Error>
    where
        S: serde::Serializer,
    {
        use serde::ser::SerializeStruct;
        let mut len = 0;
        if self.subject.is_some() {
            len += 1;
        }
        if self.limits.is_some() {
            len += 1;
        }
        let mut struct_ser = serializer.serialize_struct("baton.log.v1.SetQuota", len)?;
        if let Some(v) = self.subject.as_ref() {
            struct_ser.serialize_field("subject", v)?;
        }
        if let Some(v) = self.limits.as_ref() {
            struct_ser.serialize_field("limits", v)?;
        }
        struct_ser.end()
    }
}
impl<'de> serde::Deserialize<'de> for SetQuota {
    #[allow(deprecated)]
    fn deserialize<D>(deserializer: D) -> std::result::Result<Self, D::Error>
    where
        D: serde::Deserializer<'de>,
    {
        const FIELDS: &[&str] = &[
            "subject",
            "limits",
        ];

        #[allow(clippy::enum_variant_names)]
        enum GeneratedField {
            Subject,
            Limits,
        }
        impl<'de> serde::Deserialize<'de> for GeneratedField {
            fn deserialize<D>(deserializer: D) -> std::result::Result<GeneratedField, D::Error>
            where
                D: serde::Deserializer<'de>,
            {
                struct GeneratedVisitor;

                impl serde::de::Visitor<'_> for GeneratedVisitor {
                    type Value = GeneratedField;

                    fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                        write!(formatter, "expected one of: {:?}", &FIELDS)
                    }

                    #[allow(unused_variables)]
                    fn visit_str<E>(self, value: &str) -> std::result::Result<GeneratedField, E>
                    where
                        E: serde::de::Error,
                    {
                        match value {
                            "subject" => Ok(GeneratedField::Subject),
                            "limits" => Ok(GeneratedField::Limits),
                            _ => Err(serde::de::Error::unknown_field(value, FIELDS)),
                        }
                    }
                }
                deserializer.deserialize_identifier(GeneratedVisitor)
            }
        }
        struct GeneratedVisitor;
        impl<'de> serde::de::Visitor<'de> for GeneratedVisitor {
            type Value = SetQuota;

            fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                formatter.write_str("struct baton.log.v1.SetQuota")
            }

            fn visit_map<V>(self, mut map_: V) -> std::result::Result<SetQuota, V::Error>
                where
                    V: serde::de::MapAccess<'de>,
            {
                let mut subject__ = None;
                let mut limits__ = None;
                while let Some(k) = map_.next_key()? {
                    match k {
                        GeneratedField::Subject => {
                            if subject__.is_some() {
                                return Err(serde::de::Error::duplicate_field("subject"));
                            }
                            subject__ = map_.next_value()?;
                        }
                        GeneratedField::Limits => {
                            if limits__.is_some() {
                                return Err(serde::de::Error::duplicate_field("limits"));
                            }
                            limits__ = map_.next_value()?;
                        }
                    }
                }
                Ok(SetQuota {
                    subject: subject__,
                    limits: limits__,
                })
            }
        }
        deserializer.deserialize_struct("baton.log.v1.SetQuota", FIELDS, GeneratedVisitor)
    }
}
impl serde::Serialize for StoredAnswer {
    #[allow(deprecated)]
    fn serialize<S>(&self, serializer: S) -> std::result::Result<S::Ok, S::Error>
    where
        S: serde::Serializer,
    {
        use serde::ser::SerializeStruct;
        let mut len = 0;
        if !self.retry_id.is_empty() {
            len += 1;
        }
        if self.asked != 0 {
            len += 1;
        }
        if self.revision != 0 {
            len += 1;
        }
        if self.note.is_some() {
            len += 1;
        }
        if self.answer.is_some() {
            len += 1;
        }
        let mut struct_ser = serializer.serialize_struct("baton.log.v1.StoredAnswer", len)?;
        if !self.retry_id.is_empty() {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("retryId", pbjson::private::base64::encode(&self.retry_id).as_str())?;
        }
        if self.asked != 0 {
            struct_ser.serialize_field("asked", &self.asked)?;
        }
        if self.revision != 0 {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("revision", ToString::to_string(&self.revision).as_str())?;
        }
        if let Some(v) = self.note.as_ref() {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("note", pbjson::private::base64::encode(&v).as_str())?;
        }
        if let Some(v) = self.answer.as_ref() {
            match v {
                stored_answer::Answer::Put(v) => {
                    struct_ser.serialize_field("put", v)?;
                }
                stored_answer::Answer::DeleteRange(v) => {
                    struct_ser.serialize_field("deleteRange", v)?;
                }
                stored_answer::Answer::Txn(v) => {
                    struct_ser.serialize_field("txn", v)?;
                }
                stored_answer::Answer::QueueStep(v) => {
                    struct_ser.serialize_field("queueStep", v)?;
                }
            }
        }
        struct_ser.end()
    }
}
impl<'de> serde::Deserialize<'de> for StoredAnswer {
    #[allow(deprecated)]
    fn deserialize<D>(deserializer: D) -> std::result::Result<Self, D::Error>
    where
        D: serde::Deserializer<'de>,
    {
        const FIELDS: &[&str] = &[
            "retry_id",
            "retryId",
            "asked",
            "revision",
            "note",
            "put",
            "delete_range",
            "deleteRange",
            "txn",
            "queue_step",
            "queueStep",
        ];

        #[allow(clippy::enum_variant_names)]
        enum GeneratedField {
            RetryId,
            Asked,
            Revision,
            Note,
            Put,
            DeleteRange,
            Txn,
            QueueStep,
        }
        impl<'de> serde::Deserialize<'de> for GeneratedField {
            fn deserialize<D>(deserializer: D) -> std::result::Result<GeneratedField, D::Error>
            where
                D: serde::Deserializer<'de>,
            {
                struct GeneratedVisitor;

                impl serde::de::Visitor<'_> for GeneratedVisitor {
                    type Value = GeneratedField;

                    fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                        write!(formatter, "expected one of: {:?}", &FIELDS)
                    }

                    #[allow(unused_variables)]
                    fn visit_str<E>(self, value: &str) -> std::result::Result<GeneratedField, E>
                    where
                        E: serde::de::Error,
                    {
                        match value {
                            "retryId" | "retry_id" => Ok(GeneratedField::RetryId),
                            "asked" => Ok(GeneratedField::Asked),
                            "revision" => Ok(GeneratedField::Revision),
                            "note" => Ok(GeneratedField::Note),
                            "put" => Ok(GeneratedField::Put),
                            "deleteRange" | "delete_range" => Ok(GeneratedField::DeleteRange),
                            "txn" => Ok(GeneratedField::Txn),
                            "queueStep" | "queue_step" => Ok(GeneratedField::QueueStep),
                            _ => Err(serde::de::Error::unknown_field(value, FIELDS)),
                        }
                    }
                }
                deserializer.deserialize_identifier(GeneratedVisitor)
            }
        }
        struct GeneratedVisitor;
        impl<'de> serde::de::Visitor<'de> for GeneratedVisitor {
            type Value = StoredAnswer;

            fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                formatter.write_str("struct baton.log.v1.StoredAnswer")
            }

            fn visit_map<V>(self, mut map_: V) -> std::result::Result<StoredAnswer, V::Error>
                where
                    V: serde::de::MapAccess<'de>,
            {
                let mut retry_id__ = None;
                let mut asked__ = None;
                let mut revision__ = None;
                let mut note__ = None;
                let mut answer__ = None;
                while let Some(k) = map_.next_key()? {
                    match k {
                        GeneratedField::RetryId => {
                            if retry_id__.is_some() {
                                return Err(serde::de::Error::duplicate_field("retryId"));
                            }
                            retry_id__ = 
                                Some(map_.next_value::<::pbjson::private::BytesDeserialize<_>>()?.0)
                            ;
                        }
                        GeneratedField::Asked => {
                            if asked__.is_some() {
                                return Err(serde::de::Error::duplicate_field("asked"));
                            }
                            asked__ = 
                                Some(map_.next_value::<::pbjson::private::NumberDeserialize<_>>()?.0)
                            ;
                        }
                        GeneratedField::Revision => {
                            if revision__.is_some() {
                                return Err(serde::de::Error::duplicate_field("revision"));
                            }
                            revision__ = 
                                Some(map_.next_value::<::pbjson::private::NumberDeserialize<_>>()?.0)
                            ;
                        }
                        GeneratedField::Note => {
                            if note__.is_some() {
                                return Err(serde::de::Error::duplicate_field("note"));
                            }
                            note__ = 
                                map_.next_value::<::std::option::Option<::pbjson::private::BytesDeserialize<_>>>()?.map(|x| x.0)
                            ;
                        }
                        GeneratedField::Put => {
                            if answer__.is_some() {
                                return Err(serde::de::Error::duplicate_field("put"));
                            }
                            answer__ = map_.next_value::<::std::option::Option<_>>()?.map(stored_answer::Answer::Put)
;
                        }
                        GeneratedField::DeleteRange => {
                            if answer__.is_some() {
                                return Err(serde::de::Error::duplicate_field("deleteRange"));
                            }
                            answer__ = map_.next_value::<::std::option::Option<_>>()?.map(stored_answer::Answer::DeleteRange)
;
                        }
                        GeneratedField::Txn => {
                            if answer__.is_some() {
                                return Err(serde::de::Error::duplicate_field("txn"));
                            }
                            answer__ = map_.next_value::<::std::option::Option<_>>()?.map(stored_answer::Answer::Txn)
;
                        }
                        GeneratedField::QueueStep => {
                            if answer__.is_some() {
                                return Err(serde::de::Error::duplicate_field("queueStep"));
                            }
                            answer__ = map_.next_value::<::std::option::Option<_>>()?.map(stored_answer::Answer::QueueStep)
;
                        }
                    }
                }
                Ok(StoredAnswer {
                    retry_id: retry_id__.unwrap_or_default(),
                    asked: asked__.unwrap_or_default(),
                    revision: revision__.unwrap_or_default(),
                    note: note__,
                    answer: answer__,
                })
            }
        }
        deserializer.deserialize_struct("baton.log.v1.StoredAnswer", FIELDS, GeneratedVisitor)
    }
}
impl serde::Serialize for StoredAuth {
    #[allow(deprecated)]
    fn serialize<S>(&self, serializer: S) -> std::result::Result<S::Ok, S::Error>
    where
        S: serde::Serializer,
    {
        use serde::ser::SerializeStruct;
        let mut len = 0;
        if self.enabled {
            len += 1;
        }
        if self.revision != 0 {
            len += 1;
        }
        let mut struct_ser = serializer.serialize_struct("baton.log.v1.StoredAuth", len)?;
        if self.enabled {
            struct_ser.serialize_field("enabled", &self.enabled)?;
        }
        if self.revision != 0 {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("revision", ToString::to_string(&self.revision).as_str())?;
        }
        struct_ser.end()
    }
}
impl<'de> serde::Deserialize<'de> for StoredAuth {
    #[allow(deprecated)]
    fn deserialize<D>(deserializer: D) -> std::result::Result<Self, D::Error>
    where
        D: serde::Deserializer<'de>,
    {
        const FIELDS: &[&str] = &[
            "enabled",
            "revision",
        ];

        #[allow(clippy::enum_variant_names)]
        enum GeneratedField {
            Enabled,
            Revision,
        }
        impl<'de> serde::Deserialize<'de> for GeneratedField {
            fn deserialize<D>(deserializer: D) -> std::result::Result<GeneratedField, D::Error>
            where
                D: serde::Deserializer<'de>,
            {
                struct GeneratedVisitor;

                impl serde::de::Visitor<'_> for GeneratedVisitor {
                    type Value = GeneratedField;

                    fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                        write!(formatter, "expected one of: {:?}", &FIELDS)
                    }

                    #[allow(unused_variables)]
                    fn visit_str<E>(self, value: &str) -> std::result::Result<GeneratedField, E>
                    where
                        E: serde::de::Error,
                    {
                        match value {
                            "enabled" => Ok(GeneratedField::Enabled),
                            "revision" => Ok(GeneratedField::Revision),
                            _ => Err(serde::de::Error::unknown_field(value, FIELDS)),
                        }
                    }
                }
                deserializer.deserialize_identifier(GeneratedVisitor)
            }
        }
        struct GeneratedVisitor;
        impl<'de> serde::de::Visitor<'de> for GeneratedVisitor {
            type Value = StoredAuth;

            fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                formatter.write_str("struct baton.log.v1.StoredAuth")
            }

            fn visit_map<V>(self, mut map_: V) -> std::result::Result<StoredAuth, V::Error>
                where
                    V: serde::de::MapAccess<'de>,
            {
                let mut enabled__ = None;
                let mut revision__ = None;
                while let Some(k) = map_.next_key()? {
                    match k {
                        GeneratedField::Enabled => {
                            if enabled__.is_some() {
                                return Err(serde::de::Error::duplicate_field("enabled"));
                            }
                            enabled__ = Some(map_.next_value()?);
                        }
                        GeneratedField::Revision => {
                            if revision__.is_some() {
                                return Err(serde::de::Error::duplicate_field("revision"));
                            }
                            revision__ = 
                                Some(map_.next_value::<::pbjson::private::NumberDeserialize<_>>()?.0)
                            ;
                        }
                    }
                }
                Ok(StoredAuth {
                    enabled: enabled__.unwrap_or_default(),
                    revision: revision__.unwrap_or_default(),
                })
            }
        }
        deserializer.deserialize_struct("baton.log.v1.StoredAuth", FIELDS, GeneratedVisitor)
    }
}
impl serde::Serialize for StoredHold {
    #[allow(deprecated)]
    fn serialize<S>(&self, serializer: S) -> std::result::Result<S::Ok, S::Error>
    where
        S: serde::Serializer,
    {
        use serde::ser::SerializeStruct;
        let mut len = 0;
        if !self.lock.is_empty() {
            len += 1;
        }
        if self.fencing_token != 0 {
            len += 1;
        }
        if self.session != 0 {
            len += 1;
        }
        if !self.label.is_empty() {
            len += 1;
        }
        if !self.value.is_empty() {
            len += 1;
        }
        if self.from != 0 {
            len += 1;
        }
        if self.until != 0 {
            len += 1;
        }
        if self.end != 0 {
            len += 1;
        }
        let mut struct_ser = serializer.serialize_struct("baton.log.v1.StoredHold", len)?;
        if !self.lock.is_empty() {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("lock", pbjson::private::base64::encode(&self.lock).as_str())?;
        }
        if self.fencing_token != 0 {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("fencingToken", ToString::to_string(&self.fencing_token).as_str())?;
        }
        if self.session != 0 {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("session", ToString::to_string(&self.session).as_str())?;
        }
        if !self.label.is_empty() {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("label", pbjson::private::base64::encode(&self.label).as_str())?;
        }
        if !self.value.is_empty() {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("value", pbjson::private::base64::encode(&self.value).as_str())?;
        }
        if self.from != 0 {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("from", ToString::to_string(&self.from).as_str())?;
        }
        if self.until != 0 {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("until", ToString::to_string(&self.until).as_str())?;
        }
        if self.end != 0 {
            let v = stored_hold::End::try_from(self.end)
                .map_err(|_| serde::ser::Error::custom(format!("Invalid variant {}", self.end)))?;
            struct_ser.serialize_field("end", &v)?;
        }
        struct_ser.end()
    }
}
impl<'de> serde::Deserialize<'de> for StoredHold {
    #[allow(deprecated)]
    fn deserialize<D>(deserializer: D) -> std::result::Result<Self, D::Error>
    where
        D: serde::Deserializer<'de>,
    {
        const FIELDS: &[&str] = &[
            "lock",
            "fencing_token",
            "fencingToken",
            "session",
            "label",
            "value",
            "from",
            "until",
            "end",
        ];

        #[allow(clippy::enum_variant_names)]
        enum GeneratedField {
            Lock,
            FencingToken,
            Session,
            Label,
            Value,
            From,
            Until,
            End,
        }
        impl<'de> serde::Deserialize<'de> for GeneratedField {
            fn deserialize<D>(deserializer: D) -> std::result::Result<GeneratedField, D::Error>
            where
                D: serde::Deserializer<'de>,
            {
                struct GeneratedVisitor;

                impl serde::de::Visitor<'_> for GeneratedVisitor {
                    type Value = GeneratedField;

                    fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                        write!(formatter, "expected one of: {:?}", &FIELDS)
                    }

                    #[allow(unused_variables)]
                    fn visit_str<E>(self, value: &str) -> std::result::Result<GeneratedField, E>
                    where
                        E: serde::de::Error,
                    {
                        match value {
                            "lock" => Ok(GeneratedField::Lock),
                            "fencingToken" | "fencing_token" => Ok(GeneratedField::FencingToken),
                            "session" => Ok(GeneratedField::Session),
                            "label" => Ok(GeneratedField::Label),
                            "value" => Ok(GeneratedField::Value),
                            "from" => Ok(GeneratedField::From),
                            "until" => Ok(GeneratedField::Until),
                            "end" => Ok(GeneratedField::End),
                            _ => Err(serde::de::Error::unknown_field(value, FIELDS)),
                        }
                    }
                }
                deserializer.deserialize_identifier(GeneratedVisitor)
            }
        }
        struct GeneratedVisitor;
        impl<'de> serde::de::Visitor<'de> for GeneratedVisitor {
            type Value = StoredHold;

            fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                formatter.write_str("struct baton.log.v1.StoredHold")
            }

            fn visit_map<V>(self, mut map_: V) -> std::result::Result<StoredHold, V::Error>
                where
                    V: serde::de::MapAccess<'de>,
            {
                let mut lock__ = None;
                let mut fencing_token__ = None;
                let mut session__ = None;
                let mut label__ = None;
                let mut value__ = None;
                let mut from__ = None;
                let mut until__ = None;
                let mut end__ = None;
                while let Some(k) = map_.next_key()? {
                    match k {
                        GeneratedField::Lock => {
                            if lock__.is_some() {
                                return Err(serde::de::Error::duplicate_field("lock"));
                            }
                            lock__ = 
                                Some(map_.next_value::<::pbjson::private::BytesDeserialize<_>>()?.0)
                            ;
                        }
                        GeneratedField::FencingToken => {
                            if fencing_token__.is_some() {
                                return Err(serde::de::Error::duplicate_field("fencingToken"));
                            }
                            fencing_token__ = 
                                Some(map_.next_value::<::pbjson::private::NumberDeserialize<_>>()?.0)
                            ;
                        }
                        GeneratedField::Session => {
                            if session__.is_some() {
                                return Err(serde::de::Error::duplicate_field("session"));
                            }
                            session__ = 
                                Some(map_.next_value::<::pbjson::private::NumberDeserialize<_>>()?.0)
                            ;
                        }
                        GeneratedField::Label => {
                            if label__.is_some() {
                                return Err(serde::de::Error::duplicate_field("label"));
                            }
                            label__ = 
                                Some(map_.next_value::<::pbjson::private::BytesDeserialize<_>>()?.0)
                            ;
                        }
                        GeneratedField::Value => {
                            if value__.is_some() {
                                return Err(serde::de::Error::duplicate_field("value"));
                            }
                            value__ = 
                                Some(map_.next_value::<::pbjson::private::BytesDeserialize<_>>()?.0)
                            ;
                        }
                        GeneratedField::From => {
                            if from__.is_some() {
                                return Err(serde::de::Error::duplicate_field("from"));
                            }
                            from__ = 
                                Some(map_.next_value::<::pbjson::private::NumberDeserialize<_>>()?.0)
                            ;
                        }
                        GeneratedField::Until => {
                            if until__.is_some() {
                                return Err(serde::de::Error::duplicate_field("until"));
                            }
                            until__ = 
                                Some(map_.next_value::<::pbjson::private::NumberDeserialize<_>>()?.0)
                            ;
                        }
                        GeneratedField::End => {
                            if end__.is_some() {
                                return Err(serde::de::Error::duplicate_field("end"));
                            }
                            end__ = Some(map_.next_value::<stored_hold::End>()? as i32);
                        }
                    }
                }
                Ok(StoredHold {
                    lock: lock__.unwrap_or_default(),
                    fencing_token: fencing_token__.unwrap_or_default(),
                    session: session__.unwrap_or_default(),
                    label: label__.unwrap_or_default(),
                    value: value__.unwrap_or_default(),
                    from: from__.unwrap_or_default(),
                    until: until__.unwrap_or_default(),
                    end: end__.unwrap_or_default(),
                })
            }
        }
        deserializer.deserialize_struct("baton.log.v1.StoredHold", FIELDS, GeneratedVisitor)
    }
}
impl serde::Serialize for stored_hold::End {
    #[allow(deprecated)]
    fn serialize<S>(&self, serializer: S) -> std::result::Result<S::Ok, S::Error>
    where
        S: serde::Serializer,
    {
        let variant = match self {
            Self::None => "NONE",
            Self::Released => "RELEASED",
            Self::Expired => "EXPIRED",
            Self::Revoked => "REVOKED",
        };
        serializer.serialize_str(variant)
    }
}
impl<'de> serde::Deserialize<'de> for stored_hold::End {
    #[allow(deprecated)]
    fn deserialize<D>(deserializer: D) -> std::result::Result<Self, D::Error>
    where
        D: serde::Deserializer<'de>,
    {
        const FIELDS: &[&str] = &[
            "NONE",
            "RELEASED",
            "EXPIRED",
            "REVOKED",
        ];

        struct GeneratedVisitor;

        impl serde::de::Visitor<'_> for GeneratedVisitor {
            type Value = stored_hold::End;

            fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                write!(formatter, "expected one of: {:?}", &FIELDS)
            }

            fn visit_i64<E>(self, v: i64) -> std::result::Result<Self::Value, E>
            where
                E: serde::de::Error,
            {
                i32::try_from(v)
                    .ok()
                    .and_then(|x| x.try_into().ok())
                    .ok_or_else(|| {
                        serde::de::Error::invalid_value(serde::de::Unexpected::Signed(v), &self)
                    })
            }

            fn visit_u64<E>(self, v: u64) -> std::result::Result<Self::Value, E>
            where
                E: serde::de::Error,
            {
                i32::try_from(v)
                    .ok()
                    .and_then(|x| x.try_into().ok())
                    .ok_or_else(|| {
                        serde::de::Error::invalid_value(serde::de::Unexpected::Unsigned(v), &self)
                    })
            }

            fn visit_str<E>(self, value: &str) -> std::result::Result<Self::Value, E>
            where
                E: serde::de::Error,
            {
                match value {
                    "NONE" => Ok(stored_hold::End::None),
                    "RELEASED" => Ok(stored_hold::End::Released),
                    "EXPIRED" => Ok(stored_hold::End::Expired),
                    "REVOKED" => Ok(stored_hold::End::Revoked),
                    _ => Err(serde::de::Error::unknown_variant(value, FIELDS)),
                }
            }
        }
        deserializer.deserialize_any(GeneratedVisitor)
    }
}
impl serde::Serialize for StoredLease {
    #[allow(deprecated)]
    fn serialize<S>(&self, serializer: S) -> std::result::Result<S::Ok, S::Error>
    where
        S: serde::Serializer,
    {
        use serde::ser::SerializeStruct;
        let mut len = 0;
        if self.id != 0 {
            len += 1;
        }
        if self.ttl != 0 {
            len += 1;
        }
        if self.ttl_ms != 0 {
            len += 1;
        }
        let mut struct_ser = serializer.serialize_struct("baton.log.v1.StoredLease", len)?;
        if self.id != 0 {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("id", ToString::to_string(&self.id).as_str())?;
        }
        if self.ttl != 0 {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("ttl", ToString::to_string(&self.ttl).as_str())?;
        }
        if self.ttl_ms != 0 {
            struct_ser.serialize_field("ttlMs", &self.ttl_ms)?;
        }
        struct_ser.end()
    }
}
impl<'de> serde::Deserialize<'de> for StoredLease {
    #[allow(deprecated)]
    fn deserialize<D>(deserializer: D) -> std::result::Result<Self, D::Error>
    where
        D: serde::Deserializer<'de>,
    {
        const FIELDS: &[&str] = &[
            "id",
            "ttl",
            "ttl_ms",
            "ttlMs",
        ];

        #[allow(clippy::enum_variant_names)]
        enum GeneratedField {
            Id,
            Ttl,
            TtlMs,
        }
        impl<'de> serde::Deserialize<'de> for GeneratedField {
            fn deserialize<D>(deserializer: D) -> std::result::Result<GeneratedField, D::Error>
            where
                D: serde::Deserializer<'de>,
            {
                struct GeneratedVisitor;

                impl serde::de::Visitor<'_> for GeneratedVisitor {
                    type Value = GeneratedField;

                    fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                        write!(formatter, "expected one of: {:?}", &FIELDS)
                    }

                    #[allow(unused_variables)]
                    fn visit_str<E>(self, value: &str) -> std::result::Result<GeneratedField, E>
                    where
                        E: serde::de::Error,
                    {
                        match value {
                            "id" => Ok(GeneratedField::Id),
                            "ttl" => Ok(GeneratedField::Ttl),
                            "ttlMs" | "ttl_ms" => Ok(GeneratedField::TtlMs),
                            _ => Err(serde::de::Error::unknown_field(value, FIELDS)),
                        }
                    }
                }
                deserializer.deserialize_identifier(GeneratedVisitor)
            }
        }
        struct GeneratedVisitor;
        impl<'de> serde::de::Visitor<'de> for GeneratedVisitor {
            type Value = StoredLease;

            fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                formatter.write_str("struct baton.log.v1.StoredLease")
            }

            fn visit_map<V>(self, mut map_: V) -> std::result::Result<StoredLease, V::Error>
                where
                    V: serde::de::MapAccess<'de>,
            {
                let mut id__ = None;
                let mut ttl__ = None;
                let mut ttl_ms__ = None;
                while let Some(k) = map_.next_key()? {
                    match k {
                        GeneratedField::Id => {
                            if id__.is_some() {
                                return Err(serde::de::Error::duplicate_field("id"));
                            }
                            id__ = 
                                Some(map_.next_value::<::pbjson::private::NumberDeserialize<_>>()?.0)
                            ;
                        }
                        GeneratedField::Ttl => {
                            if ttl__.is_some() {
                                return Err(serde::de::Error::duplicate_field("ttl"));
                            }
                            ttl__ = 
                                Some(map_.next_value::<::pbjson::private::NumberDeserialize<_>>()?.0)
                            ;
                        }
                        GeneratedField::TtlMs => {
                            if ttl_ms__.is_some() {
                                return Err(serde::de::Error::duplicate_field("ttlMs"));
                            }
                            ttl_ms__ = 
                                Some(map_.next_value::<::pbjson::private::NumberDeserialize<_>>()?.0)
                            ;
                        }
                    }
                }
                Ok(StoredLease {
                    id: id__.unwrap_or_default(),
                    ttl: ttl__.unwrap_or_default(),
                    ttl_ms: ttl_ms__.unwrap_or_default(),
                })
            }
        }
        deserializer.deserialize_struct("baton.log.v1.StoredLease", FIELDS, GeneratedVisitor)
    }
}
impl serde::Serialize for StoredMember {
    #[allow(deprecated)]
    fn serialize<S>(&self, serializer: S) -> std::result::Result<S::Ok, S::Error>
    where
        S: serde::Serializer,
    {
        use serde::ser::SerializeStruct;
        let mut len = 0;
        if self.member.is_some() {
            len += 1;
        }
        if !self.version.is_empty() {
            len += 1;
        }
        let mut struct_ser = serializer.serialize_struct("baton.log.v1.StoredMember", len)?;
        if let Some(v) = self.member.as_ref() {
            struct_ser.serialize_field("member", v)?;
        }
        if !self.version.is_empty() {
            struct_ser.serialize_field("version", &self.version)?;
        }
        struct_ser.end()
    }
}
impl<'de> serde::Deserialize<'de> for StoredMember {
    #[allow(deprecated)]
    fn deserialize<D>(deserializer: D) -> std::result::Result<Self, D::Error>
    where
        D: serde::Deserializer<'de>,
    {
        const FIELDS: &[&str] = &[
            "member",
            "version",
        ];

        #[allow(clippy::enum_variant_names)]
        enum GeneratedField {
            Member,
            Version,
        }
        impl<'de> serde::Deserialize<'de> for GeneratedField {
            fn deserialize<D>(deserializer: D) -> std::result::Result<GeneratedField, D::Error>
            where
                D: serde::Deserializer<'de>,
            {
                struct GeneratedVisitor;

                impl serde::de::Visitor<'_> for GeneratedVisitor {
                    type Value = GeneratedField;

                    fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                        write!(formatter, "expected one of: {:?}", &FIELDS)
                    }

                    #[allow(unused_variables)]
                    fn visit_str<E>(self, value: &str) -> std::result::Result<GeneratedField, E>
                    where
                        E: serde::de::Error,
                    {
                        match value {
                            "member" => Ok(GeneratedField::Member),
                            "version" => Ok(GeneratedField::Version),
                            _ => Err(serde::de::Error::unknown_field(value, FIELDS)),
                        }
                    }
                }
                deserializer.deserialize_identifier(GeneratedVisitor)
            }
        }
        struct GeneratedVisitor;
        impl<'de> serde::de::Visitor<'de> for GeneratedVisitor {
            type Value = StoredMember;

            fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                formatter.write_str("struct baton.log.v1.StoredMember")
            }

            fn visit_map<V>(self, mut map_: V) -> std::result::Result<StoredMember, V::Error>
                where
                    V: serde::de::MapAccess<'de>,
            {
                let mut member__ = None;
                let mut version__ = None;
                while let Some(k) = map_.next_key()? {
                    match k {
                        GeneratedField::Member => {
                            if member__.is_some() {
                                return Err(serde::de::Error::duplicate_field("member"));
                            }
                            member__ = map_.next_value()?;
                        }
                        GeneratedField::Version => {
                            if version__.is_some() {
                                return Err(serde::de::Error::duplicate_field("version"));
                            }
                            version__ = Some(map_.next_value()?);
                        }
                    }
                }
                Ok(StoredMember {
                    member: member__,
                    version: version__.unwrap_or_default(),
                })
            }
        }
        deserializer.deserialize_struct("baton.log.v1.StoredMember", FIELDS, GeneratedVisitor)
    }
}
impl serde::Serialize for StoredMembership {
    #[allow(deprecated)]
    fn serialize<S>(&self, serializer: S) -> std::result::Result<S::Ok, S::Error>
    where
        S: serde::Serializer,
    {
        use serde::ser::SerializeStruct;
        let mut len = 0;
        if self.log_id.is_some() {
            len += 1;
        }
        if self.membership.is_some() {
            len += 1;
        }
        if !self.removed.is_empty() {
            len += 1;
        }
        let mut struct_ser = serializer.serialize_struct("baton.log.v1.StoredMembership", len)?;
        if let Some(v) = self.log_id.as_ref() {
            struct_ser.serialize_field("logId", v)?;
        }
        if let Some(v) = self.membership.as_ref() {
            struct_ser.serialize_field("membership", v)?;
        }
        if !self.removed.is_empty() {
            struct_ser.serialize_field("removed", &self.removed.iter().map(ToString::to_string).collect::<Vec<_>>())?;
        }
        struct_ser.end()
    }
}
impl<'de> serde::Deserialize<'de> for StoredMembership {
    #[allow(deprecated)]
    fn deserialize<D>(deserializer: D) -> std::result::Result<Self, D::Error>
    where
        D: serde::Deserializer<'de>,
    {
        const FIELDS: &[&str] = &[
            "log_id",
            "logId",
            "membership",
            "removed",
        ];

        #[allow(clippy::enum_variant_names)]
        enum GeneratedField {
            LogId,
            Membership,
            Removed,
        }
        impl<'de> serde::Deserialize<'de> for GeneratedField {
            fn deserialize<D>(deserializer: D) -> std::result::Result<GeneratedField, D::Error>
            where
                D: serde::Deserializer<'de>,
            {
                struct GeneratedVisitor;

                impl serde::de::Visitor<'_> for GeneratedVisitor {
                    type Value = GeneratedField;

                    fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                        write!(formatter, "expected one of: {:?}", &FIELDS)
                    }

                    #[allow(unused_variables)]
                    fn visit_str<E>(self, value: &str) -> std::result::Result<GeneratedField, E>
                    where
                        E: serde::de::Error,
                    {
                        match value {
                            "logId" | "log_id" => Ok(GeneratedField::LogId),
                            "membership" => Ok(GeneratedField::Membership),
                            "removed" => Ok(GeneratedField::Removed),
                            _ => Err(serde::de::Error::unknown_field(value, FIELDS)),
                        }
                    }
                }
                deserializer.deserialize_identifier(GeneratedVisitor)
            }
        }
        struct GeneratedVisitor;
        impl<'de> serde::de::Visitor<'de> for GeneratedVisitor {
            type Value = StoredMembership;

            fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                formatter.write_str("struct baton.log.v1.StoredMembership")
            }

            fn visit_map<V>(self, mut map_: V) -> std::result::Result<StoredMembership, V::Error>
                where
                    V: serde::de::MapAccess<'de>,
            {
                let mut log_id__ = None;
                let mut membership__ = None;
                let mut removed__ = None;
                while let Some(k) = map_.next_key()? {
                    match k {
                        GeneratedField::LogId => {
                            if log_id__.is_some() {
                                return Err(serde::de::Error::duplicate_field("logId"));
                            }
                            log_id__ = map_.next_value()?;
                        }
                        GeneratedField::Membership => {
                            if membership__.is_some() {
                                return Err(serde::de::Error::duplicate_field("membership"));
                            }
                            membership__ = map_.next_value()?;
                        }
                        GeneratedField::Removed => {
                            if removed__.is_some() {
                                return Err(serde::de::Error::duplicate_field("removed"));
                            }
                            removed__ = 
                                Some(map_.next_value::<Vec<::pbjson::private::NumberDeserialize<_>>>()?
                                    .into_iter().map(|x| x.0).collect())
                            ;
                        }
                    }
                }
                Ok(StoredMembership {
                    log_id: log_id__,
                    membership: membership__,
                    removed: removed__.unwrap_or_default(),
                })
            }
        }
        deserializer.deserialize_struct("baton.log.v1.StoredMembership", FIELDS, GeneratedVisitor)
    }
}
impl serde::Serialize for StoredStateHash {
    #[allow(deprecated)]
    fn serialize<S>(&self, serializer: S) -> std::result::Result<S::Ok, S::Error>
    where
        S: serde::Serializer,
    {
        use serde::ser::SerializeStruct;
        let mut len = 0;
        if self.log_id.is_some() {
            len += 1;
        }
        if self.hash != 0 {
            len += 1;
        }
        if self.is_comparable {
            len += 1;
        }
        let mut struct_ser = serializer.serialize_struct("baton.log.v1.StoredStateHash", len)?;
        if let Some(v) = self.log_id.as_ref() {
            struct_ser.serialize_field("logId", v)?;
        }
        if self.hash != 0 {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("hash", ToString::to_string(&self.hash).as_str())?;
        }
        if self.is_comparable {
            struct_ser.serialize_field("isComparable", &self.is_comparable)?;
        }
        struct_ser.end()
    }
}
impl<'de> serde::Deserialize<'de> for StoredStateHash {
    #[allow(deprecated)]
    fn deserialize<D>(deserializer: D) -> std::result::Result<Self, D::Error>
    where
        D: serde::Deserializer<'de>,
    {
        const FIELDS: &[&str] = &[
            "log_id",
            "logId",
            "hash",
            "is_comparable",
            "isComparable",
        ];

        #[allow(clippy::enum_variant_names)]
        enum GeneratedField {
            LogId,
            Hash,
            IsComparable,
        }
        impl<'de> serde::Deserialize<'de> for GeneratedField {
            fn deserialize<D>(deserializer: D) -> std::result::Result<GeneratedField, D::Error>
            where
                D: serde::Deserializer<'de>,
            {
                struct GeneratedVisitor;

                impl serde::de::Visitor<'_> for GeneratedVisitor {
                    type Value = GeneratedField;

                    fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                        write!(formatter, "expected one of: {:?}", &FIELDS)
                    }

                    #[allow(unused_variables)]
                    fn visit_str<E>(self, value: &str) -> std::result::Result<GeneratedField, E>
                    where
                        E: serde::de::Error,
                    {
                        match value {
                            "logId" | "log_id" => Ok(GeneratedField::LogId),
                            "hash" => Ok(GeneratedField::Hash),
                            "isComparable" | "is_comparable" => Ok(GeneratedField::IsComparable),
                            _ => Err(serde::de::Error::unknown_field(value, FIELDS)),
                        }
                    }
                }
                deserializer.deserialize_identifier(GeneratedVisitor)
            }
        }
        struct GeneratedVisitor;
        impl<'de> serde::de::Visitor<'de> for GeneratedVisitor {
            type Value = StoredStateHash;

            fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                formatter.write_str("struct baton.log.v1.StoredStateHash")
            }

            fn visit_map<V>(self, mut map_: V) -> std::result::Result<StoredStateHash, V::Error>
                where
                    V: serde::de::MapAccess<'de>,
            {
                let mut log_id__ = None;
                let mut hash__ = None;
                let mut is_comparable__ = None;
                while let Some(k) = map_.next_key()? {
                    match k {
                        GeneratedField::LogId => {
                            if log_id__.is_some() {
                                return Err(serde::de::Error::duplicate_field("logId"));
                            }
                            log_id__ = map_.next_value()?;
                        }
                        GeneratedField::Hash => {
                            if hash__.is_some() {
                                return Err(serde::de::Error::duplicate_field("hash"));
                            }
                            hash__ = 
                                Some(map_.next_value::<::pbjson::private::NumberDeserialize<_>>()?.0)
                            ;
                        }
                        GeneratedField::IsComparable => {
                            if is_comparable__.is_some() {
                                return Err(serde::de::Error::duplicate_field("isComparable"));
                            }
                            is_comparable__ = Some(map_.next_value()?);
                        }
                    }
                }
                Ok(StoredStateHash {
                    log_id: log_id__,
                    hash: hash__.unwrap_or_default(),
                    is_comparable: is_comparable__.unwrap_or_default(),
                })
            }
        }
        deserializer.deserialize_struct("baton.log.v1.StoredStateHash", FIELDS, GeneratedVisitor)
    }
}
impl serde::Serialize for V2Action {
    #[allow(deprecated)]
    fn serialize<S>(&self, serializer: S) -> std::result::Result<S::Ok, S::Error>
    where
        S: serde::Serializer,
    {
        let variant = match self {
            Self::Get => "GET",
            Self::Set => "SET",
            Self::Create => "CREATE",
            Self::Update => "UPDATE",
            Self::CompareAndSwap => "COMPARE_AND_SWAP",
            Self::Delete => "DELETE",
            Self::CompareAndDelete => "COMPARE_AND_DELETE",
            Self::Expire => "EXPIRE",
        };
        serializer.serialize_str(variant)
    }
}
impl<'de> serde::Deserialize<'de> for V2Action {
    #[allow(deprecated)]
    fn deserialize<D>(deserializer: D) -> std::result::Result<Self, D::Error>
    where
        D: serde::Deserializer<'de>,
    {
        const FIELDS: &[&str] = &[
            "GET",
            "SET",
            "CREATE",
            "UPDATE",
            "COMPARE_AND_SWAP",
            "DELETE",
            "COMPARE_AND_DELETE",
            "EXPIRE",
        ];

        struct GeneratedVisitor;

        impl serde::de::Visitor<'_> for GeneratedVisitor {
            type Value = V2Action;

            fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                write!(formatter, "expected one of: {:?}", &FIELDS)
            }

            fn visit_i64<E>(self, v: i64) -> std::result::Result<Self::Value, E>
            where
                E: serde::de::Error,
            {
                i32::try_from(v)
                    .ok()
                    .and_then(|x| x.try_into().ok())
                    .ok_or_else(|| {
                        serde::de::Error::invalid_value(serde::de::Unexpected::Signed(v), &self)
                    })
            }

            fn visit_u64<E>(self, v: u64) -> std::result::Result<Self::Value, E>
            where
                E: serde::de::Error,
            {
                i32::try_from(v)
                    .ok()
                    .and_then(|x| x.try_into().ok())
                    .ok_or_else(|| {
                        serde::de::Error::invalid_value(serde::de::Unexpected::Unsigned(v), &self)
                    })
            }

            fn visit_str<E>(self, value: &str) -> std::result::Result<Self::Value, E>
            where
                E: serde::de::Error,
            {
                match value {
                    "GET" => Ok(V2Action::Get),
                    "SET" => Ok(V2Action::Set),
                    "CREATE" => Ok(V2Action::Create),
                    "UPDATE" => Ok(V2Action::Update),
                    "COMPARE_AND_SWAP" => Ok(V2Action::CompareAndSwap),
                    "DELETE" => Ok(V2Action::Delete),
                    "COMPARE_AND_DELETE" => Ok(V2Action::CompareAndDelete),
                    "EXPIRE" => Ok(V2Action::Expire),
                    _ => Err(serde::de::Error::unknown_variant(value, FIELDS)),
                }
            }
        }
        deserializer.deserialize_any(GeneratedVisitor)
    }
}
impl serde::Serialize for V2Change {
    #[allow(deprecated)]
    fn serialize<S>(&self, serializer: S) -> std::result::Result<S::Ok, S::Error>
    where
        S: serde::Serializer,
    {
        use serde::ser::SerializeStruct;
        let mut len = 0;
        if self.action != 0 {
            len += 1;
        }
        if self.time != 0 {
            len += 1;
        }
        if !self.key.is_empty() {
            len += 1;
        }
        if !self.value.is_empty() {
            len += 1;
        }
        if self.dir {
            len += 1;
        }
        if self.recursive {
            len += 1;
        }
        if self.expiration.is_some() {
            len += 1;
        }
        if self.refresh {
            len += 1;
        }
        if !self.prev_value.is_empty() {
            len += 1;
        }
        if self.prev_index != 0 {
            len += 1;
        }
        if self.in_order {
            len += 1;
        }
        let mut struct_ser = serializer.serialize_struct("baton.log.v1.V2Change", len)?;
        if self.action != 0 {
            let v = V2Action::try_from(self.action)
                .map_err(|_| serde::ser::Error::custom(format!("Invalid variant {}", self.action)))?;
            struct_ser.serialize_field("action", &v)?;
        }
        if self.time != 0 {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("time", ToString::to_string(&self.time).as_str())?;
        }
        if !self.key.is_empty() {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("key", pbjson::private::base64::encode(&self.key).as_str())?;
        }
        if !self.value.is_empty() {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("value", pbjson::private::base64::encode(&self.value).as_str())?;
        }
        if self.dir {
            struct_ser.serialize_field("dir", &self.dir)?;
        }
        if self.recursive {
            struct_ser.serialize_field("recursive", &self.recursive)?;
        }
        if let Some(v) = self.expiration.as_ref() {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("expiration", ToString::to_string(&v).as_str())?;
        }
        if self.refresh {
            struct_ser.serialize_field("refresh", &self.refresh)?;
        }
        if !self.prev_value.is_empty() {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("prevValue", pbjson::private::base64::encode(&self.prev_value).as_str())?;
        }
        if self.prev_index != 0 {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("prevIndex", ToString::to_string(&self.prev_index).as_str())?;
        }
        if self.in_order {
            struct_ser.serialize_field("inOrder", &self.in_order)?;
        }
        struct_ser.end()
    }
}
impl<'de> serde::Deserialize<'de> for V2Change {
    #[allow(deprecated)]
    fn deserialize<D>(deserializer: D) -> std::result::Result<Self, D::Error>
    where
        D: serde::Deserializer<'de>,
    {
        const FIELDS: &[&str] = &[
            "action",
            "time",
            "key",
            "value",
            "dir",
            "recursive",
            "expiration",
            "refresh",
            "prev_value",
            "prevValue",
            "prev_index",
            "prevIndex",
            "in_order",
            "inOrder",
        ];

        #[allow(clippy::enum_variant_names)]
        enum GeneratedField {
            Action,
            Time,
            Key,
            Value,
            Dir,
            Recursive,
            Expiration,
            Refresh,
            PrevValue,
            PrevIndex,
            InOrder,
        }
        impl<'de> serde::Deserialize<'de> for GeneratedField {
            fn deserialize<D>(deserializer: D) -> std::result::Result<GeneratedField, D::Error>
            where
                D: serde::Deserializer<'de>,
            {
                struct GeneratedVisitor;

                impl serde::de::Visitor<'_> for GeneratedVisitor {
                    type Value = GeneratedField;

                    fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                        write!(formatter, "expected one of: {:?}", &FIELDS)
                    }

                    #[allow(unused_variables)]
                    fn visit_str<E>(self, value: &str) -> std::result::Result<GeneratedField, E>
                    where
                        E: serde::de::Error,
                    {
                        match value {
                            "action" => Ok(GeneratedField::Action),
                            "time" => Ok(GeneratedField::Time),
                            "key" => Ok(GeneratedField::Key),
                            "value" => Ok(GeneratedField::Value),
                            "dir" => Ok(GeneratedField::Dir),
                            "recursive" => Ok(GeneratedField::Recursive),
                            "expiration" => Ok(GeneratedField::Expiration),
                            "refresh" => Ok(GeneratedField::Refresh),
                            "prevValue" | "prev_value" => Ok(GeneratedField::PrevValue),
                            "prevIndex" | "prev_index" => Ok(GeneratedField::PrevIndex),
                            "inOrder" | "in_order" => Ok(GeneratedField::InOrder),
                            _ => Err(serde::de::Error::unknown_field(value, FIELDS)),
                        }
                    }
                }
                deserializer.deserialize_identifier(GeneratedVisitor)
            }
        }
        struct GeneratedVisitor;
        impl<'de> serde::de::Visitor<'de> for GeneratedVisitor {
            type Value = V2Change;

            fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                formatter.write_str("struct baton.log.v1.V2Change")
            }

            fn visit_map<V>(self, mut map_: V) -> std::result::Result<V2Change, V::Error>
                where
                    V: serde::de::MapAccess<'de>,
            {
                let mut action__ = None;
                let mut time__ = None;
                let mut key__ = None;
                let mut value__ = None;
                let mut dir__ = None;
                let mut recursive__ = None;
                let mut expiration__ = None;
                let mut refresh__ = None;
                let mut prev_value__ = None;
                let mut prev_index__ = None;
                let mut in_order__ = None;
                while let Some(k) = map_.next_key()? {
                    match k {
                        GeneratedField::Action => {
                            if action__.is_some() {
                                return Err(serde::de::Error::duplicate_field("action"));
                            }
                            action__ = Some(map_.next_value::<V2Action>()? as i32);
                        }
                        GeneratedField::Time => {
                            if time__.is_some() {
                                return Err(serde::de::Error::duplicate_field("time"));
                            }
                            time__ = 
                                Some(map_.next_value::<::pbjson::private::NumberDeserialize<_>>()?.0)
                            ;
                        }
                        GeneratedField::Key => {
                            if key__.is_some() {
                                return Err(serde::de::Error::duplicate_field("key"));
                            }
                            key__ = 
                                Some(map_.next_value::<::pbjson::private::BytesDeserialize<_>>()?.0)
                            ;
                        }
                        GeneratedField::Value => {
                            if value__.is_some() {
                                return Err(serde::de::Error::duplicate_field("value"));
                            }
                            value__ = 
                                Some(map_.next_value::<::pbjson::private::BytesDeserialize<_>>()?.0)
                            ;
                        }
                        GeneratedField::Dir => {
                            if dir__.is_some() {
                                return Err(serde::de::Error::duplicate_field("dir"));
                            }
                            dir__ = Some(map_.next_value()?);
                        }
                        GeneratedField::Recursive => {
                            if recursive__.is_some() {
                                return Err(serde::de::Error::duplicate_field("recursive"));
                            }
                            recursive__ = Some(map_.next_value()?);
                        }
                        GeneratedField::Expiration => {
                            if expiration__.is_some() {
                                return Err(serde::de::Error::duplicate_field("expiration"));
                            }
                            expiration__ = 
                                map_.next_value::<::std::option::Option<::pbjson::private::NumberDeserialize<_>>>()?.map(|x| x.0)
                            ;
                        }
                        GeneratedField::Refresh => {
                            if refresh__.is_some() {
                                return Err(serde::de::Error::duplicate_field("refresh"));
                            }
                            refresh__ = Some(map_.next_value()?);
                        }
                        GeneratedField::PrevValue => {
                            if prev_value__.is_some() {
                                return Err(serde::de::Error::duplicate_field("prevValue"));
                            }
                            prev_value__ = 
                                Some(map_.next_value::<::pbjson::private::BytesDeserialize<_>>()?.0)
                            ;
                        }
                        GeneratedField::PrevIndex => {
                            if prev_index__.is_some() {
                                return Err(serde::de::Error::duplicate_field("prevIndex"));
                            }
                            prev_index__ = 
                                Some(map_.next_value::<::pbjson::private::NumberDeserialize<_>>()?.0)
                            ;
                        }
                        GeneratedField::InOrder => {
                            if in_order__.is_some() {
                                return Err(serde::de::Error::duplicate_field("inOrder"));
                            }
                            in_order__ = Some(map_.next_value()?);
                        }
                    }
                }
                Ok(V2Change {
                    action: action__.unwrap_or_default(),
                    time: time__.unwrap_or_default(),
                    key: key__.unwrap_or_default(),
                    value: value__.unwrap_or_default(),
                    dir: dir__.unwrap_or_default(),
                    recursive: recursive__.unwrap_or_default(),
                    expiration: expiration__,
                    refresh: refresh__.unwrap_or_default(),
                    prev_value: prev_value__.unwrap_or_default(),
                    prev_index: prev_index__.unwrap_or_default(),
                    in_order: in_order__.unwrap_or_default(),
                })
            }
        }
        deserializer.deserialize_struct("baton.log.v1.V2Change", FIELDS, GeneratedVisitor)
    }
}
impl serde::Serialize for V2Event {
    #[allow(deprecated)]
    fn serialize<S>(&self, serializer: S) -> std::result::Result<S::Ok, S::Error>
    where
        S: serde::Serializer,
    {
        use serde::ser::SerializeStruct;
        let mut len = 0;
        if self.action != 0 {
            len += 1;
        }
        if self.node.is_some() {
            len += 1;
        }
        if self.prev_node.is_some() {
            len += 1;
        }
        if self.time != 0 {
            len += 1;
        }
        if self.refresh {
            len += 1;
        }
        let mut struct_ser = serializer.serialize_struct("baton.log.v1.V2Event", len)?;
        if self.action != 0 {
            let v = V2Action::try_from(self.action)
                .map_err(|_| serde::ser::Error::custom(format!("Invalid variant {}", self.action)))?;
            struct_ser.serialize_field("action", &v)?;
        }
        if let Some(v) = self.node.as_ref() {
            struct_ser.serialize_field("node", v)?;
        }
        if let Some(v) = self.prev_node.as_ref() {
            struct_ser.serialize_field("prevNode", v)?;
        }
        if self.time != 0 {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("time", ToString::to_string(&self.time).as_str())?;
        }
        if self.refresh {
            struct_ser.serialize_field("refresh", &self.refresh)?;
        }
        struct_ser.end()
    }
}
impl<'de> serde::Deserialize<'de> for V2Event {
    #[allow(deprecated)]
    fn deserialize<D>(deserializer: D) -> std::result::Result<Self, D::Error>
    where
        D: serde::Deserializer<'de>,
    {
        const FIELDS: &[&str] = &[
            "action",
            "node",
            "prev_node",
            "prevNode",
            "time",
            "refresh",
        ];

        #[allow(clippy::enum_variant_names)]
        enum GeneratedField {
            Action,
            Node,
            PrevNode,
            Time,
            Refresh,
        }
        impl<'de> serde::Deserialize<'de> for GeneratedField {
            fn deserialize<D>(deserializer: D) -> std::result::Result<GeneratedField, D::Error>
            where
                D: serde::Deserializer<'de>,
            {
                struct GeneratedVisitor;

                impl serde::de::Visitor<'_> for GeneratedVisitor {
                    type Value = GeneratedField;

                    fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                        write!(formatter, "expected one of: {:?}", &FIELDS)
                    }

                    #[allow(unused_variables)]
                    fn visit_str<E>(self, value: &str) -> std::result::Result<GeneratedField, E>
                    where
                        E: serde::de::Error,
                    {
                        match value {
                            "action" => Ok(GeneratedField::Action),
                            "node" => Ok(GeneratedField::Node),
                            "prevNode" | "prev_node" => Ok(GeneratedField::PrevNode),
                            "time" => Ok(GeneratedField::Time),
                            "refresh" => Ok(GeneratedField::Refresh),
                            _ => Err(serde::de::Error::unknown_field(value, FIELDS)),
                        }
                    }
                }
                deserializer.deserialize_identifier(GeneratedVisitor)
            }
        }
        struct GeneratedVisitor;
        impl<'de> serde::de::Visitor<'de> for GeneratedVisitor {
            type Value = V2Event;

            fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                formatter.write_str("struct baton.log.v1.V2Event")
            }

            fn visit_map<V>(self, mut map_: V) -> std::result::Result<V2Event, V::Error>
                where
                    V: serde::de::MapAccess<'de>,
            {
                let mut action__ = None;
                let mut node__ = None;
                let mut prev_node__ = None;
                let mut time__ = None;
                let mut refresh__ = None;
                while let Some(k) = map_.next_key()? {
                    match k {
                        GeneratedField::Action => {
                            if action__.is_some() {
                                return Err(serde::de::Error::duplicate_field("action"));
                            }
                            action__ = Some(map_.next_value::<V2Action>()? as i32);
                        }
                        GeneratedField::Node => {
                            if node__.is_some() {
                                return Err(serde::de::Error::duplicate_field("node"));
                            }
                            node__ = map_.next_value()?;
                        }
                        GeneratedField::PrevNode => {
                            if prev_node__.is_some() {
                                return Err(serde::de::Error::duplicate_field("prevNode"));
                            }
                            prev_node__ = map_.next_value()?;
                        }
                        GeneratedField::Time => {
                            if time__.is_some() {
                                return Err(serde::de::Error::duplicate_field("time"));
                            }
                            time__ = 
                                Some(map_.next_value::<::pbjson::private::NumberDeserialize<_>>()?.0)
                            ;
                        }
                        GeneratedField::Refresh => {
                            if refresh__.is_some() {
                                return Err(serde::de::Error::duplicate_field("refresh"));
                            }
                            refresh__ = Some(map_.next_value()?);
                        }
                    }
                }
                Ok(V2Event {
                    action: action__.unwrap_or_default(),
                    node: node__,
                    prev_node: prev_node__,
                    time: time__.unwrap_or_default(),
                    refresh: refresh__.unwrap_or_default(),
                })
            }
        }
        deserializer.deserialize_struct("baton.log.v1.V2Event", FIELDS, GeneratedVisitor)
    }
}
impl serde::Serialize for V2Expire {
    #[allow(deprecated)]
    fn serialize<S>(&self, serializer: S) -> std::result::Result<S::Ok, S::Error>
    where
        S: serde::Serializer,
    {
        use serde::ser::SerializeStruct;
        let mut len = 0;
        if self.time != 0 {
            len += 1;
        }
        let mut struct_ser = serializer.serialize_struct("baton.log.v1.V2Expire", len)?;
        if self.time != 0 {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("time", ToString::to_string(&self.time).as_str())?;
        }
        struct_ser.end()
    }
}
impl<'de> serde::Deserialize<'de> for V2Expire {
    #[allow(deprecated)]
    fn deserialize<D>(deserializer: D) -> std::result::Result<Self, D::Error>
    where
        D: serde::Deserializer<'de>,
    {
        const FIELDS: &[&str] = &[
            "time",
        ];

        #[allow(clippy::enum_variant_names)]
        enum GeneratedField {
            Time,
        }
        impl<'de> serde::Deserialize<'de> for GeneratedField {
            fn deserialize<D>(deserializer: D) -> std::result::Result<GeneratedField, D::Error>
            where
                D: serde::Deserializer<'de>,
            {
                struct GeneratedVisitor;

                impl serde::de::Visitor<'_> for GeneratedVisitor {
                    type Value = GeneratedField;

                    fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                        write!(formatter, "expected one of: {:?}", &FIELDS)
                    }

                    #[allow(unused_variables)]
                    fn visit_str<E>(self, value: &str) -> std::result::Result<GeneratedField, E>
                    where
                        E: serde::de::Error,
                    {
                        match value {
                            "time" => Ok(GeneratedField::Time),
                            _ => Err(serde::de::Error::unknown_field(value, FIELDS)),
                        }
                    }
                }
                deserializer.deserialize_identifier(GeneratedVisitor)
            }
        }
        struct GeneratedVisitor;
        impl<'de> serde::de::Visitor<'de> for GeneratedVisitor {
            type Value = V2Expire;

            fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                formatter.write_str("struct baton.log.v1.V2Expire")
            }

            fn visit_map<V>(self, mut map_: V) -> std::result::Result<V2Expire, V::Error>
                where
                    V: serde::de::MapAccess<'de>,
            {
                let mut time__ = None;
                while let Some(k) = map_.next_key()? {
                    match k {
                        GeneratedField::Time => {
                            if time__.is_some() {
                                return Err(serde::de::Error::duplicate_field("time"));
                            }
                            time__ = 
                                Some(map_.next_value::<::pbjson::private::NumberDeserialize<_>>()?.0)
                            ;
                        }
                    }
                }
                Ok(V2Expire {
                    time: time__.unwrap_or_default(),
                })
            }
        }
        deserializer.deserialize_struct("baton.log.v1.V2Expire", FIELDS, GeneratedVisitor)
    }
}
impl serde::Serialize for V2Node {
    #[allow(deprecated)]
    fn serialize<S>(&self, serializer: S) -> std::result::Result<S::Ok, S::Error>
    where
        S: serde::Serializer,
    {
        use serde::ser::SerializeStruct;
        let mut len = 0;
        if !self.key.is_empty() {
            len += 1;
        }
        if self.value.is_some() {
            len += 1;
        }
        if self.dir {
            len += 1;
        }
        if self.expiration.is_some() {
            len += 1;
        }
        if self.modified_index != 0 {
            len += 1;
        }
        if self.created_index != 0 {
            len += 1;
        }
        let mut struct_ser = serializer.serialize_struct("baton.log.v1.V2Node", len)?;
        if !self.key.is_empty() {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("key", pbjson::private::base64::encode(&self.key).as_str())?;
        }
        if let Some(v) = self.value.as_ref() {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("value", pbjson::private::base64::encode(&v).as_str())?;
        }
        if self.dir {
            struct_ser.serialize_field("dir", &self.dir)?;
        }
        if let Some(v) = self.expiration.as_ref() {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("expiration", ToString::to_string(&v).as_str())?;
        }
        if self.modified_index != 0 {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("modifiedIndex", ToString::to_string(&self.modified_index).as_str())?;
        }
        if self.created_index != 0 {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("createdIndex", ToString::to_string(&self.created_index).as_str())?;
        }
        struct_ser.end()
    }
}
impl<'de> serde::Deserialize<'de> for V2Node {
    #[allow(deprecated)]
    fn deserialize<D>(deserializer: D) -> std::result::Result<Self, D::Error>
    where
        D: serde::Deserializer<'de>,
    {
        const FIELDS: &[&str] = &[
            "key",
            "value",
            "dir",
            "expiration",
            "modified_index",
            "modifiedIndex",
            "created_index",
            "createdIndex",
        ];

        #[allow(clippy::enum_variant_names)]
        enum GeneratedField {
            Key,
            Value,
            Dir,
            Expiration,
            ModifiedIndex,
            CreatedIndex,
        }
        impl<'de> serde::Deserialize<'de> for GeneratedField {
            fn deserialize<D>(deserializer: D) -> std::result::Result<GeneratedField, D::Error>
            where
                D: serde::Deserializer<'de>,
            {
                struct GeneratedVisitor;

                impl serde::de::Visitor<'_> for GeneratedVisitor {
                    type Value = GeneratedField;

                    fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                        write!(formatter, "expected one of: {:?}", &FIELDS)
                    }

                    #[allow(unused_variables)]
                    fn visit_str<E>(self, value: &str) -> std::result::Result<GeneratedField, E>
                    where
                        E: serde::de::Error,
                    {
                        match value {
                            "key" => Ok(GeneratedField::Key),
                            "value" => Ok(GeneratedField::Value),
                            "dir" => Ok(GeneratedField::Dir),
                            "expiration" => Ok(GeneratedField::Expiration),
                            "modifiedIndex" | "modified_index" => Ok(GeneratedField::ModifiedIndex),
                            "createdIndex" | "created_index" => Ok(GeneratedField::CreatedIndex),
                            _ => Err(serde::de::Error::unknown_field(value, FIELDS)),
                        }
                    }
                }
                deserializer.deserialize_identifier(GeneratedVisitor)
            }
        }
        struct GeneratedVisitor;
        impl<'de> serde::de::Visitor<'de> for GeneratedVisitor {
            type Value = V2Node;

            fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                formatter.write_str("struct baton.log.v1.V2Node")
            }

            fn visit_map<V>(self, mut map_: V) -> std::result::Result<V2Node, V::Error>
                where
                    V: serde::de::MapAccess<'de>,
            {
                let mut key__ = None;
                let mut value__ = None;
                let mut dir__ = None;
                let mut expiration__ = None;
                let mut modified_index__ = None;
                let mut created_index__ = None;
                while let Some(k) = map_.next_key()? {
                    match k {
                        GeneratedField::Key => {
                            if key__.is_some() {
                                return Err(serde::de::Error::duplicate_field("key"));
                            }
                            key__ = 
                                Some(map_.next_value::<::pbjson::private::BytesDeserialize<_>>()?.0)
                            ;
                        }
                        GeneratedField::Value => {
                            if value__.is_some() {
                                return Err(serde::de::Error::duplicate_field("value"));
                            }
                            value__ = 
                                map_.next_value::<::std::option::Option<::pbjson::private::BytesDeserialize<_>>>()?.map(|x| x.0)
                            ;
                        }
                        GeneratedField::Dir => {
                            if dir__.is_some() {
                                return Err(serde::de::Error::duplicate_field("dir"));
                            }
                            dir__ = Some(map_.next_value()?);
                        }
                        GeneratedField::Expiration => {
                            if expiration__.is_some() {
                                return Err(serde::de::Error::duplicate_field("expiration"));
                            }
                            expiration__ = 
                                map_.next_value::<::std::option::Option<::pbjson::private::NumberDeserialize<_>>>()?.map(|x| x.0)
                            ;
                        }
                        GeneratedField::ModifiedIndex => {
                            if modified_index__.is_some() {
                                return Err(serde::de::Error::duplicate_field("modifiedIndex"));
                            }
                            modified_index__ = 
                                Some(map_.next_value::<::pbjson::private::NumberDeserialize<_>>()?.0)
                            ;
                        }
                        GeneratedField::CreatedIndex => {
                            if created_index__.is_some() {
                                return Err(serde::de::Error::duplicate_field("createdIndex"));
                            }
                            created_index__ = 
                                Some(map_.next_value::<::pbjson::private::NumberDeserialize<_>>()?.0)
                            ;
                        }
                    }
                }
                Ok(V2Node {
                    key: key__.unwrap_or_default(),
                    value: value__,
                    dir: dir__.unwrap_or_default(),
                    expiration: expiration__,
                    modified_index: modified_index__.unwrap_or_default(),
                    created_index: created_index__.unwrap_or_default(),
                })
            }
        }
        deserializer.deserialize_struct("baton.log.v1.V2Node", FIELDS, GeneratedVisitor)
    }
}
impl serde::Serialize for Vote {
    #[allow(deprecated)]
    fn serialize<S>(&self, serializer: S) -> std::result::Result<S::Ok, S::Error>
    where
        S: serde::Serializer,
    {
        use serde::ser::SerializeStruct;
        let mut len = 0;
        if self.term != 0 {
            len += 1;
        }
        if self.member_id != 0 {
            len += 1;
        }
        if self.committed {
            len += 1;
        }
        let mut struct_ser = serializer.serialize_struct("baton.log.v1.Vote", len)?;
        if self.term != 0 {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("term", ToString::to_string(&self.term).as_str())?;
        }
        if self.member_id != 0 {
            #[allow(clippy::needless_borrow)]
            #[allow(clippy::needless_borrows_for_generic_args)]
            struct_ser.serialize_field("memberId", ToString::to_string(&self.member_id).as_str())?;
        }
        if self.committed {
            struct_ser.serialize_field("committed", &self.committed)?;
        }
        struct_ser.end()
    }
}
impl<'de> serde::Deserialize<'de> for Vote {
    #[allow(deprecated)]
    fn deserialize<D>(deserializer: D) -> std::result::Result<Self, D::Error>
    where
        D: serde::Deserializer<'de>,
    {
        const FIELDS: &[&str] = &[
            "term",
            "member_id",
            "memberId",
            "committed",
        ];

        #[allow(clippy::enum_variant_names)]
        enum GeneratedField {
            Term,
            MemberId,
            Committed,
        }
        impl<'de> serde::Deserialize<'de> for GeneratedField {
            fn deserialize<D>(deserializer: D) -> std::result::Result<GeneratedField, D::Error>
            where
                D: serde::Deserializer<'de>,
            {
                struct GeneratedVisitor;

                impl serde::de::Visitor<'_> for GeneratedVisitor {
                    type Value = GeneratedField;

                    fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                        write!(formatter, "expected one of: {:?}", &FIELDS)
                    }

                    #[allow(unused_variables)]
                    fn visit_str<E>(self, value: &str) -> std::result::Result<GeneratedField, E>
                    where
                        E: serde::de::Error,
                    {
                        match value {
                            "term" => Ok(GeneratedField::Term),
                            "memberId" | "member_id" => Ok(GeneratedField::MemberId),
                            "committed" => Ok(GeneratedField::Committed),
                            _ => Err(serde::de::Error::unknown_field(value, FIELDS)),
                        }
                    }
                }
                deserializer.deserialize_identifier(GeneratedVisitor)
            }
        }
        struct GeneratedVisitor;
        impl<'de> serde::de::Visitor<'de> for GeneratedVisitor {
            type Value = Vote;

            fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                formatter.write_str("struct baton.log.v1.Vote")
            }

            fn visit_map<V>(self, mut map_: V) -> std::result::Result<Vote, V::Error>
                where
                    V: serde::de::MapAccess<'de>,
            {
                let mut term__ = None;
                let mut member_id__ = None;
                let mut committed__ = None;
                while let Some(k) = map_.next_key()? {
                    match k {
                        GeneratedField::Term => {
                            if term__.is_some() {
                                return Err(serde::de::Error::duplicate_field("term"));
                            }
                            term__ = 
                                Some(map_.next_value::<::pbjson::private::NumberDeserialize<_>>()?.0)
                            ;
                        }
                        GeneratedField::MemberId => {
                            if member_id__.is_some() {
                                return Err(serde::de::Error::duplicate_field("memberId"));
                            }
                            member_id__ = 
                                Some(map_.next_value::<::pbjson::private::NumberDeserialize<_>>()?.0)
                            ;
                        }
                        GeneratedField::Committed => {
                            if committed__.is_some() {
                                return Err(serde::de::Error::duplicate_field("committed"));
                            }
                            committed__ = Some(map_.next_value()?);
                        }
                    }
                }
                Ok(Vote {
                    term: term__.unwrap_or_default(),
                    member_id: member_id__.unwrap_or_default(),
                    committed: committed__.unwrap_or_default(),
                })
            }
        }
        deserializer.deserialize_struct("baton.log.v1.Vote", FIELDS, GeneratedVisitor)
    }
}
