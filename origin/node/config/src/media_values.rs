//! Lists of streams, languages, caption channels and durations.

use std::time::Duration;

use headwater_media::captions::Channel;
use headwater_media::{Language, StreamName};

use crate::access_values::lists;
use crate::value::{Input, Item, Value};

lists! {
    StreamName: stream_name, "a list of stream names such as [\"match/main\", \"match/goal\"]";
    Language: Language::parse, "a list of languages such as [\"en\", \"pt-BR\"]";
    Channel: Channel::parse, "a list of CC1 to CC4 or SERVICE1 to SERVICE6, such as [\"CC1=en\", \"CC3\"]";
}

fn stream_name(text: &str) -> Option<StreamName> {
    text.parse().ok()
}

impl Value for Vec<Duration> {
    fn allowed() -> String {
        "a list of durations such as [\"0ms\", \"400ms\"]".into()
    }

    fn read(input: Input<'_>) -> Option<Self> {
        input.items()?.into_iter().map(|text| Duration::read(Input::Text(text))).collect()
    }

    fn render(&self) -> String {
        format!("[{}]", self.iter().map(Value::render).collect::<Vec<_>>().join(", "))
    }
}
