// Prints the types and objects of all events in a stream of NATS. Arguments: server, stream.
import { jetstreamManager } from "@nats-io/jetstream";
import { connect } from "@nats-io/transport-node";

const [servers, stream] = process.argv.slice(2);
const connection = await connect({ servers: servers! });
const { streams } = await jetstreamManager(connection);
const { state } = await streams.info(stream!);
for (let seq = state.first_seq; seq <= state.last_seq; seq++) {
  const { type, subject } = (await streams.getMessage(stream!, { seq }))!.json<Record<string, string>>();
  console.log(type, subject);
}
await connection.close();
