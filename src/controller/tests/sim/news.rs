//! What a response or notice says about a group.

use std::collections::BTreeSet;

use crate::controller::BrokerId;

#[derive(Clone, Debug, Default)]
pub(super) struct News {
    pub(super) master: Option<(i32, Option<BrokerId>)>,
    pub(super) set: Option<(i32, BTreeSet<BrokerId>)>,
}

impl News {
    pub(super) fn parse(ext: &[(&str, String)], body: &[u8]) -> Self {
        let number = |key| {
            let field = ext.iter().find(|(name, _)| *name == key);
            field.map(|(_, value)| value.parse::<i64>().unwrap())
        };
        // The body of an election starts with a part that is not standard JSON.
        let body = str::from_utf8(body).unwrap();
        let set = body.find(r#""syncStateSet""#).map(|at| {
            let body: serde_json::Value = format!("{{{}", &body[at..]).parse().unwrap();
            let epoch = body["syncStateSetEpoch"].as_i64();
            let epoch = epoch.or_else(|| number("syncStateSetEpoch")).unwrap();
            let ids = body["syncStateSet"].as_array().unwrap().iter();
            (epoch as i32, ids.map(|id| id.as_i64().unwrap()).collect())
        });
        Self {
            master: number("masterEpoch").map(|epoch| (epoch as i32, number("masterBrokerId"))),
            set,
        }
    }
}
