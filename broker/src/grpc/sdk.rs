//! What each SDK and version takes. [`Abilities::of`] is the whole table. Pure.
//!
//! An SDK that the table lacks gets what RocketMQ's proxy answers, because that is what it was tested against.

use super::address_list::Syntax;
use proto::Millis;
use proto::grpc::outgoing::BodyDigest;
use proto::grpc::v2::MessageType;

/// What a call says about the library that makes it.
#[derive(Clone, Copy)]
pub struct Sdk<'a> {
    pub language: &'a str,
    pub version: &'a str,
    pub has_tls: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Abilities {
    /// The types that a route may name. Java's SDK and C#'s throw at one that they do not know.
    pub message_types: &'static [MessageType],
    pub replicas: Replicas,
    /// Whether it stops a batch of an ordered group at a message that waits for its next attempt.
    pub keeps_batch_in_order: bool,
    pub pauses: Pauses,
    /// Its push consumer repeats a failed receive no sooner. So a receive that comes earlier follows an answer.
    pub repeats_receive_after: Millis,
    /// Whether its push consumer keeps a receive open for all its assignments at once, so that each may read one queue.
    pub receives_side_by_side: bool,
    pub digest: BodyDigest,
    /// Whether each call of `send` makes new message ids. C++'s SDK and Rust's make them with the message.
    /// Python's keeps them in the caller's object, where each attempt reads the id of the newest call. Each worker
    /// thread of Node.js counts ids from 0, so threads that start in one millisecond make equal ones.
    pub makes_ids_per_call: bool,
}

/// How a route names the replicas of a set to a client that can reach them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Replicas {
    /// As one broker with all addresses. The client moves on when its connection breaks.
    List(Syntax),
    /// As one broker for each live replica. A failed send goes to the next one.
    Names,
    /// Not at all: the client stays at its endpoint.
    Hidden,
}

/// How a consumer is told the pauses between the attempts at a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pauses {
    AsTheGroupHasThem,
    /// It ignores a list of pauses, and then makes a dead letter of an ordered message at its first failure.
    Exponential,
    /// The same, and it takes their seconds for milliseconds.
    ExponentialInMilliseconds,
}

const BEFORE_LITE: &[MessageType] = MessageType::ALL.split_at(4).0;
const BEFORE_PRIORITY: &[MessageType] = MessageType::ALL.split_at(5).0;

impl Abilities {
    pub fn of(sdk: Sdk) -> Abilities {
        let unknown = Abilities {
            message_types: BEFORE_LITE,
            replicas: Replicas::Hidden,
            keeps_batch_in_order: true,
            pauses: Pauses::AsTheGroupHasThem,
            repeats_receive_after: 0,
            receives_side_by_side: false,
            digest: BodyDigest::Md5,
            makes_ids_per_call: matches!(sdk.language, "JAVA" | "GO" | "DOTNET"),
        };
        let known = Abilities {
            message_types: &MessageType::ALL,
            replicas: Replicas::Names,
            repeats_receive_after: 900,
            receives_side_by_side: true,
            ..unknown
        };
        let java = Abilities { replicas: Replicas::List(Syntax::Plain), digest: BodyDigest::Crc32, ..known };
        let go = Abilities { keeps_batch_in_order: false, repeats_receive_after: 18, ..known };
        let node = Abilities { pauses: Pauses::ExponentialInMilliseconds, ..known };
        let version = numbers(sdk.version);
        // No SDK promises to take the other syntaxes, so only the versions that `tests/interop` runs get them. With
        // TLS, Python and Node.js would verify each replica's certificate against the one name of the channel.
        match (sdk.language, version) {
            ("JAVA", _) if version < [5, 1, 0] => Abilities { message_types: BEFORE_LITE, ..java },
            ("JAVA", [5, 1, _]) => Abilities { message_types: BEFORE_PRIORITY, ..java },
            ("JAVA", _) => java,
            ("GO", [5, 1, 4]) => Abilities { replicas: Replicas::List(Syntax::Go), digest: BodyDigest::Crc32, ..go },
            ("GO", _) => go,
            ("PYTHON", [5, 1, 2]) if !sdk.has_tls => Abilities { replicas: Replicas::List(Syntax::Python), ..known },
            ("PYTHON", _) if version < [5, 1, 2] => Abilities { receives_side_by_side: false, ..known },
            ("NODE_JS", [1, 0, 8]) if !sdk.has_tls => Abilities { replicas: Replicas::List(Syntax::Node), ..node },
            ("NODE_JS", [1, 0, 8]) => node,
            ("NODE_JS", _) => Abilities { pauses: Pauses::Exponential, ..known },
            ("DOTNET", _) if version < [5, 2, 1] => Abilities { message_types: BEFORE_LITE, ..known },
            ("PYTHON" | "DOTNET" | "CPP", _) => known,
            // It spreads its calls over all addresses that it has, dead or not, and repeats no send.
            ("RUST", _) => Abilities { replicas: Replicas::Hidden, ..known },
            _ => unknown,
        }
    }
}

/// The numbers of a version such as `5.2.0-rc1`. What cannot be read is 0, and so counts as old.
fn numbers(version: &str) -> [u32; 3] {
    let mut parts = version.split(['.', '-', '+']);
    [(); 3].map(|()| parts.next().and_then(|part| part.parse().ok()).unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(language: &str, version: &str, has_tls: bool) -> Abilities {
        Abilities::of(Sdk { language, version, has_tls })
    }

    #[test]
    fn an_sdk_that_throws_at_unknown_types_hears_only_of_those_that_it_knows() {
        let types = |language, version| of(language, version, false).message_types.len();
        let java = ["", "5.0.7", "5.1.0", "5.2.0", "5.10.1-SNAPSHOT"].map(|version| types("JAVA", version));
        assert_eq!(java, [4, 4, 5, 6, 6]);
        assert_eq!(["5.1.0", "5.2.0-rc1", "5.2.1+abc"].map(|version| types("DOTNET", version)), [4, 4, 6]);
        assert_eq!([types("GO", "5.0.1-rc1"), types("PHP", "9.9.9")], [6, 4]);
    }

    #[test]
    fn a_list_of_addresses_goes_only_where_it_is_known_to_work() {
        assert_eq!(of("GO", "5.1.4", true).replicas, Replicas::List(Syntax::Go));
        assert_eq!(of("GO", "5.1.5", true).replicas, Replicas::Names);
        assert_eq!(of("PYTHON", "5.1.2", true).replicas, Replicas::Names);
        assert_eq!([of("RUST", "5.0.0", false).replicas, of("PHP", "", false).replicas], [Replicas::Hidden; 2]);
    }
}
