//! The bodies of Java's log entries: the number of an event in two bytes, and its fields as JSON.

use std::collections::BTreeSet;

use serde::Deserialize;
use serde_json::json;

use crate::controller::{BrokerId, Event};

const SET_CHANGED: u16 = 1;
const ID_CLAIMED: u16 = 2;
const ELECTED: u16 = 3;
const CLEANED: u16 = 5;
const ADDRESS_CHANGED: u16 = 6;

/// The fields of all events. Java leaves out those that are null.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Fields {
    broker_name: String,
    cluster_name: String,
    broker_address: String,
    register_check_code: String,
    broker_id: Option<BrokerId>,
    new_broker_id: Option<BrokerId>,
    new_master_elected: Option<bool>,
    new_master_broker_id: Option<BrokerId>,
    new_sync_state_set: Option<BTreeSet<BrokerId>>,
    broker_id_set_to_clean: BTreeSet<BrokerId>,
}

/// Returns `None` for an empty body, with which a leader begins its term.
pub(super) fn decode(body: &[u8]) -> Result<Option<Event>, String> {
    if body.is_empty() {
        return Ok(None);
    }
    let (number, json) = body.split_first_chunk().ok_or("it has only one byte")?;
    let fields: Fields = serde_json::from_slice(json).map_err(|error| error.to_string())?;
    let group = fields.broker_name;
    Ok(Some(match u16::from_be_bytes(*number) {
        SET_CHANGED => Event::SetChanged {
            group,
            sync_state_set: required(fields.new_sync_state_set, "newSyncStateSet")?,
        },
        ID_CLAIMED => Event::IdClaimed {
            group,
            cluster: fields.cluster_name,
            id: required(fields.new_broker_id, "newBrokerId")?,
            address: fields.broker_address,
            check_code: fields.register_check_code,
        },
        ELECTED => Event::Elected {
            group,
            master: required(fields.new_master_elected, "newMasterElected")?
                .then(|| required(fields.new_master_broker_id, "newMasterBrokerId"))
                .transpose()?,
        },
        CLEANED => Event::Cleaned {
            group,
            ids: fields.broker_id_set_to_clean,
        },
        ADDRESS_CHANGED => Event::AddressChanged {
            group,
            cluster: fields.cluster_name,
            id: required(fields.broker_id, "brokerId")?,
            address: fields.broker_address,
        },
        number => return Err(format!("event {number} is unknown")),
    }))
}

fn required<T>(value: Option<T>, name: &str) -> Result<T, String> {
    value.ok_or_else(|| format!("it has no {name}"))
}

/// The fields are in alphabetical order, as Java writes them.
pub(super) fn encode(event: &Event) -> Vec<u8> {
    let (number, mut fields) = match event {
        Event::SetChanged {
            group,
            sync_state_set,
        } => (
            SET_CHANGED,
            json!({
                "brokerName": group,
                "eventType": "ALTER_SYNC_STATE_SET_EVENT",
                "newSyncStateSet": sync_state_set,
            }),
        ),
        Event::IdClaimed {
            group,
            cluster,
            id,
            address,
            check_code,
        } => (
            ID_CLAIMED,
            json!({
                "brokerAddress": address,
                "brokerName": group,
                "clusterName": cluster,
                "eventType": "APPLY_BROKER_ID_EVENT",
                "newBrokerId": id,
                "registerCheckCode": check_code,
            }),
        ),
        Event::Elected { group, master } => (
            ELECTED,
            json!({
                "brokerName": group,
                "eventType": "ELECT_MASTER_EVENT",
                "newMasterBrokerId": master,
                "newMasterElected": master.is_some(),
            }),
        ),
        Event::Cleaned { group, ids } => (
            CLEANED,
            json!({
                "brokerIdSetToClean": (!ids.is_empty()).then_some(ids),
                "brokerName": group,
                "eventType": "CLEAN_BROKER_DATA_EVENT",
            }),
        ),
        Event::AddressChanged {
            group,
            cluster,
            id,
            address,
        } => (
            ADDRESS_CHANGED,
            json!({
                "brokerAddress": address,
                "brokerId": id,
                "brokerName": group,
                "clusterName": cluster,
                "eventType": "UPDATE_BROKER_ADDRESS",
            }),
        ),
    };
    if let Some(fields) = fields.as_object_mut() {
        fields.retain(|_, value| !value.is_null());
    }
    [&number.to_be_bytes(), fields.to_string().as_bytes()].concat()
}
