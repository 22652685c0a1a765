//! How a sale's types grow, although released programs have stored them by position.
//!
//! A member that was added since then has `#[serde(default, with = "by_name")]`. Postcard leaves it
//! out, so the released bytes stay what they are. JSON has it, and the rooms store a value as JSON
//! once all origins can read that.

/// For a member that only formats with names have.
pub(crate) mod by_name {
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    pub(crate) fn serialize<T, S>(member: &T, serializer: S) -> Result<S::Ok, S::Error>
    where
        T: Serialize,
        S: Serializer,
    {
        if serializer.is_human_readable() {
            return member.serialize(serializer);
        }
        serializer.serialize_unit()
    }

    pub(crate) fn deserialize<'de, T, D>(deserializer: D) -> Result<T, D::Error>
    where
        T: Deserialize<'de> + Default,
        D: Deserializer<'de>,
    {
        if deserializer.is_human_readable() {
            return T::deserialize(deserializer);
        }
        <()>::deserialize(deserializer).map(|()| T::default())
    }
}

/// For a change that may clear a member. JSON has only one null, so a change is an array of its one
/// value there. Postcard's bytes are those of the plain type.
pub(crate) mod clearable {
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    pub(crate) fn serialize<T, S>(change: &Option<T>, serializer: S) -> Result<S::Ok, S::Error>
    where
        T: Serialize,
        S: Serializer,
    {
        change.as_ref().map(|value| (value,)).serialize(serializer)
    }

    pub(crate) fn deserialize<'de, T, D>(deserializer: D) -> Result<Option<T>, D::Error>
    where
        T: Deserialize<'de>,
        D: Deserializer<'de>,
    {
        let change = Option::<(T,)>::deserialize(deserializer)?;
        Ok(change.map(|(value,)| value))
    }
}

/// Both [`clearable`] and [`by_name`].
pub(crate) mod clearable_by_name {
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    use super::by_name;

    pub(crate) fn serialize<T, S>(change: &Option<T>, serializer: S) -> Result<S::Ok, S::Error>
    where
        T: Serialize,
        S: Serializer,
    {
        by_name::serialize(&change.as_ref().map(|value| (value,)), serializer)
    }

    pub(crate) fn deserialize<'de, T, D>(deserializer: D) -> Result<Option<T>, D::Error>
    where
        T: Deserialize<'de>,
        D: Deserializer<'de>,
    {
        let change: Option<(T,)> = by_name::deserialize(deserializer)?;
        Ok(change.map(|(value,)| value))
    }
}

#[cfg(test)]
mod tests {
    use serde::{Deserialize, Serialize};

    use super::*;

    #[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
    struct Grown {
        #[serde(with = "clearable")]
        released: Option<Option<u8>>,
        #[serde(default, with = "by_name")]
        added: u8,
        #[serde(default, with = "clearable_by_name")]
        added_change: Option<Option<u8>>,
    }

    #[test]
    fn postcard_has_only_the_released_members_and_json_has_all() {
        for change in [None, Some(None), Some(Some(5))] {
            let grown = Grown { released: change, added: 7, added_change: change };
            let bytes = postcard::to_vec(&grown).unwrap();
            assert_eq!(bytes, postcard::to_vec(&change).unwrap());
            let released = Grown { released: change, ..Grown::default() };
            assert_eq!(postcard::from_bytes::<Grown>(&bytes).unwrap(), released);
            let json = serde_json::to_string(&grown).unwrap();
            assert_eq!(serde_json::from_str::<Grown>(&json).unwrap(), grown);
        }
    }

    #[test]
    fn json_from_before_a_member_was_added_is_read() {
        assert_eq!(
            serde_json::from_str::<Grown>(r#"{"released":null}"#).unwrap(),
            Grown::default()
        );
    }
}
