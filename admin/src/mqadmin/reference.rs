//! Writes docs/COMMANDS.md, the list of all commands. With `UPDATE_EXPECT=1` the test writes it anew.

use super::command::{Action, Command};
use super::commands::THEMES;

const INTRODUCTION: &str = "\
# Commands of mqadmin

`mqadmin` without arguments lists its commands, and `mqadmin help COMMAND` shows the options of one. They are those of
RocketMQ 5.5.0, with the same output. Baton's own commands and options say so.

- `-o json` prints the data of a table as JSON. A command with another `-o` has `--output json`.
- The exit status is 0 if everything was done, and 1 if nothing was done or found. It is 2 if the command line is
  wrong, or the command is for a feature that Baton does not have. It is 3 if only some of several servers have done
  it.
- A failure is one line on stderr. After a change on several servers it names those that have it, and why others have
  not. A line with `note:` there says what a command that has succeeded has left undone.
- A server that has not answered in time may still make the change. Look at it before you repeat the command.
- A command says so if it has [missed a set that is down](SETS.md#while-a-set-is-down). In a cluster without a
  declaration it does not know of that set, so check `clusterList` first. `listUser -c` and `listAcl -c` print a note if
  masters differ.
- Reset a group that broadcasts while all its members are connected. Otherwise only some of them are moved.
- A reset or a skip does not move the retry topic of a group that pops. Name `%RETRY%GROUP_TOPIC` in a second command.
  With `enableRetryTopicV2=true` its name is `%RETRY%GROUP+TOPIC`.
- `cloneGroupOffset` copies no retries. A note says how many the first group still has in its retry topics.
- `queryMsgById -s true` sends a copy that waits for nothing. That of a dead letter goes to its own group only.
- A lag counts no expired messages. For a group that is behind them, `#Consumer Offset` is the queue's first offset.
- `deleteTopic` also takes the delayed messages, timers and open transactions of the topic. The metrics count them as
  waiting until they are due. [`undeleteTopic`](OPERATING.md#undo-the-deletion-of-a-topic) brings all of it back.
- `updateTopicList` and `updateSubGroupList` also read the file of `exportMetadata`. With `-c` that file has the sum of
  all masters' queues, and each master would get so many: export with `-b`.
- The tracks of a message come from its [trace](TRACE.md). For RocketMQ's brokers they say `CONSUMED` whenever the
  group's offset has passed the message.
- Queries write a message's body to `/tmp/rocketmq/msgbodys`. If that is a link, or other users can write to it, they
  use `/tmp/rocketmq-UID/msgbodys`.
- A topic that is deleted and created again continues its old queue offsets, because running consumers know only these.
  It begins at 0 only if its old messages had left the commit log before.
- `createUser` and `updateUser` read the password from `--passwordFile FILE`, or with `-` from the standard input. One
  line end and a byte order mark are no part of it. Other users of the host can see a password in `-p`.
- `createUser --allow Topic:orders,Group:billing` also gives the user `Pub` and `Sub` on these resources. From then on
  each of these groups is owed the messages of each of these topics.
- Each option that takes a time takes `now`, a time ago such as `-1h` or `-2d12h`, RFC 3339 such as
  `2027-01-04T09:30:00Z`, `'2027-01-04 09:30'`, RocketMQ's `2027-01-04#09:30:00:000`, and milliseconds since 1970. So
  does `mqbroker restore --until`. Without a zone it is this host's time, and UTC for `--at`.
- After `updateUser -p NEW --keepOldPassword` both passwords work, until `updateUser --dropOldPassword` or a `-p`
  without the option. A third password replaces the oldest. `listUser` notes who has two. The option needs Baton
  on all replicas. Otherwise it changes nothing.

Some commands act differently from RocketMQ's, because these lose messages or hide mistakes:

| command | RocketMQ | Baton |
|---|---|---|
| `updateBrokerConfig -c` | changes the masters, and with `-a true` the slaves | \
changes all running replicas, and with `-a false` only the masters. Names those that the controllers know and that \
are down |
| `updateTopic`, `updateSubGroup` | reset the settings whose options are left out | keep them |
| `updateTopicList`, `updateSubGroupList` | reset the settings that the file leaves out, and drop unknown keys | \
keep them, and name unknown keys with their lines. A key that looks misspelt stops the command |
| `wipeWritePerm` | lasts until the broker registers a change | \
Baton's nameservers keep it until `addWritePerm`, also over their own restart. Repeat it for a new nameserver |
| `addWritePerm` | makes every topic readable and writable | \
Baton's nameservers give each topic its own permission back |
| `consumerProgress` without `-g`, `statsAll`, `topicList -c` | show zeros or nothing for what a broker does \
not tell | leave these cells empty, name the broker, and exit with 3 or 1 |
| `consumerProgress`, `deleteSubGroup -c` | take the retry topic of a pop for that of a group `GROUP_TOPIC` | \
do not delete it, and list it only if there is such a group |
| `deleteSubGroup -c` | deletes the group's retry topic and dead letters | deletes the retry topic, and keeps \
dead letters |
| `listUser`, `getUser`, `getBrokerConfig`, `getNamesrvConfig`, `getControllerConfig` | print passwords | \
print stars, unless `--showPassword` is given. Baton's servers never tell the secrets of their files |
| `createAcl`, `updateAcl` | read `Topic:*-test` as `Topic:*`, and store impossible names | \
Baton's brokers refuse both |
| `deleteAcl -r` | deletes the resource from the `Custom` policy only | also deletes it from the `Default` policy |
| `resetOffsetByTime -q -o` | sends negative numbers, and prints the wanted offset | \
refuses them, and prints the offset that the group has got |
| `queryMsgById` | asks the address in an offset id | also finds the message if no broker has that address any more |
| all | drop a stray word or a repeated option, and read `ture` as `false` | \
refuse them. `true` or `false` may follow a flag |
| all with a time | take `1798223799` or `20261225180000` for milliseconds | \
refuse them. Milliseconds have 13 digits, and 0 is the beginning |

The numbers are the codes of the requests that a command sends. Access control lists of RocketMQ and firewalls know
requests by them. Most commands also look for servers: 105 and 106 ask a nameserver for brokers, 1005 asks a
controller for the leader, and 31060 a broker for the declared sets. `mqadmin --requests COMMAND` prints each request.
";

fn page() -> String {
    let mut page = INTRODUCTION.to_owned();
    for (title, commands) in THEMES {
        page += &format!("\n## {title}\n\n| command | what it does | requests |\n|---|---|---|\n");
        page.extend(commands.chunk_by(|a, b| cells(a) == cells(b)).map(row));
    }
    page
}

fn row(alike: &[Command]) -> String {
    let names: Vec<&str> = alike.iter().map(|it| it.name).collect();
    format!("| `{}` | {} |\n", names.join("`, `"), cells(&alike[0]))
}

fn cells(command: &Command) -> String {
    let codes: Vec<String> = command.action.codes().iter().map(i32::to_string).collect();
    match command.action {
        Action::Absent(it) => format!("for {}{} |", it.feature, it.advice()),
        _ => format!("{} | {}", command.about.replace('|', "\\|"), codes.join(", ")),
    }
}

#[test]
fn the_list_of_commands_is_up_to_date() {
    expect_test::expect_file!["../../../docs/COMMANDS.md"].assert_eq(&page());
}
