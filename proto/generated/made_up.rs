Schema { messages: &[
    MessageType { name: "Empty", fields: &[
    ] },
    MessageType { name: "Operation", fields: &[
        Field { number: 1, name: "stop", is_list: false, is_new: false, content: Content::Message(3) },
        Field { number: 2, name: "teleport", is_list: false, is_new: true, content: Content::Message(0) },
    ] },
    MessageType { name: "Request", fields: &[
        Field { number: 1, name: "operation", is_list: false, is_new: false, content: Content::Message(1) },
        Field { number: 2, name: "endings", is_list: true, is_new: false, content: Content::Enum(&[Value { number: 0, name: "SUCCESS", is_new: false }, Value { number: 1, name: "ERROR", is_new: false }, Value { number: 2, name: "SHRUG", is_new: true }]) },
        Field { number: 3, name: "removed", is_list: false, is_new: false, content: Content::Other },
    ] },
    MessageType { name: "Stop", fields: &[
        Field { number: 1, name: "instance", is_list: false, is_new: false, content: Content::Other },
        Field { number: 2, name: "gently", is_list: false, is_new: true, content: Content::Other },
    ] },
], methods: &[
    Method { path: "/muster.v1.Jobs/Ping", request: 0, answer: 0, is_new: false, has_new: false },
    Method { path: "/muster.v1.Jobs/Rewind", request: 0, answer: 0, is_new: true, has_new: true },
    Method { path: "/muster.v1.Jobs/Submit", request: 2, answer: 0, is_new: false, has_new: true },
] }
