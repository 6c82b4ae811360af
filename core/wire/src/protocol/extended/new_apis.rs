//! The messages of the APIs that Kafka 4.4 added. Each has only version 0.

/// Defines a module for each message: the message itself, then its nested structs.
macro_rules! messages {
    ($($module:ident: $message:ident $fields:tt $(, $nested:ident $nested_fields:tt)*;)*) => {$(
        #[doc = concat!("`", stringify!($message), "` and its parts.")]
        pub mod $module {
            use bytes::{Bytes, BytesMut};
            use kacrab_protocol::*;

            use crate::protocol::extended::{Codec, layout::{Layout, layout}};

            messages!(@struct $message $fields);
            $(messages!(@struct $nested $nested_fields);)*

            impl Codec for $message {
                fn decode(buffer: &mut Bytes, _: i16) -> Result<Self> {
                    Self::get(buffer)
                }

                fn encode(&self, buffer: &mut BytesMut, _: i16) -> Result<()> {
                    self.put(buffer)
                }

                fn size(&self, _: i16) -> Result<usize> {
                    Ok(self.to_bytes()?.len())
                }
            }
        }
    )*};
    (@struct $name:ident { $($field:ident: $kind:ty),* }) => {
        /// As in Kafka's message definition.
        #[derive(Clone, Debug, Default, PartialEq)]
        #[non_exhaustive]
        pub struct $name {
            $(
                #[doc = concat!("Kafka's `", stringify!($field), "`.")]
                pub $field: $kind,
            )*
            /// The tagged fields.
            pub _unknown_tagged_fields: Vec<RawTaggedField>,
        }

        layout!($name { $($field),* });
    };
}

messages! {
    topology_update_request: StreamsGroupTopologyDescriptionUpdateRequestData {
            group_id: KafkaString, member_id: KafkaString, topology_epoch: i32, topology_description: TopologyDescription
        },
        TopologyDescription { subtopologies: Vec<Subtopology>, global_stores: Vec<GlobalStore> },
        Subtopology { subtopology_id: KafkaString, nodes: Vec<Node> },
        GlobalStore { source: Node, processor: Node },
        Node {
            name: KafkaString, node_type: i8, source_topics: Vec<KafkaString>, sink_topic: Option<KafkaString>,
            stores: Vec<KafkaString>, successors: Vec<KafkaString>
        };
    topology_update_response: StreamsGroupTopologyDescriptionUpdateResponseData {
        throttle_time_ms: i32, error_code: i16, error_message: Option<KafkaString>
    };
    unregister_controller_request: UnregisterControllerRequestData { controller_id: i32 };
    unregister_controller_response: UnregisterControllerResponseData {
        throttle_time_ms: i32, error_code: i16, error_message: Option<KafkaString>
    };
}
