//! Who creates the topics that RocketMQ manages (`TopicConfigManager`). Brokers refuse `mqadmin updateTopic` for
//! most of them, so no advice may suggest it.

use crate::route::read::purpose::Purpose;

/// A sentence about the origin of `topic`, unless it is an application's.
pub(crate) fn origin(topic: &str, purpose: Purpose) -> Option<&'static str> {
    Some(match topic {
        _ if purpose == Purpose::Application => return None,
        "RMQ_SYS_TRACE_TOPIC" => {
            "A broker has RMQ_SYS_TRACE_TOPIC if it starts with traceTopicEnable=true. Only clients that trace \
             their messages need it."
        }
        "TBW102" => {
            "A broker has TBW102 if it starts with autoCreateTopicEnable=true. Producers need it only while their \
             own topic has no route."
        }
        "rmq_sys_wheel_timer" => {
            "A broker of 5.x has rmq_sys_wheel_timer if it starts with timerWheelEnable=true."
        }
        "TRANS_CHECK_MAX_TIME_TOPIC" => {
            "A broker creates TRANS_CHECK_MAX_TIME_TOPIC when it gives up a transaction after transactionCheckMax checks."
        }
        "DefaultHeartBeatSyncerTopic" => {
            "A proxy in cluster mode creates DefaultHeartBeatSyncerTopic on the masters of its cluster."
        }
        _ if topic.starts_with("%RETRY%") => {
            "A broker creates a retry topic when a consumer of the group first connects."
        }
        _ if topic.starts_with("%DLQ%") => {
            "A broker creates a dead-letter topic when a message of the group first exceeds its retries."
        }
        _ => "Each broker creates the system topics of its release by itself, when it starts.",
    })
}
