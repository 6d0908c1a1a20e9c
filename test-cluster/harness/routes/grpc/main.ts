// Prints the answers of a gRPC stream. Each message is sent after the answer to the one before.
// Usage: main.ts CA_FILE HOST ADDRESS MESSAGE…
import { readFileSync } from "node:fs";
import { Client, credentials } from "@grpc/grpc-js";

const [caFile, host, address, ...messages] = process.argv.slice(2) as [string, string, string, ...string[]];
const client = new Client(`ipv4:${address}:443`, credentials.createSsl(readFileSync(caFile)), {
  "grpc.ssl_target_name_override": host,
  "grpc.default_authority": host,
  "grpc.enable_http_proxy": 0,
});
const encode = (message: string): Buffer => Buffer.from(message);
const call = client.makeBidiStreamRequest("/test.Echo/Chat", encode, String, { deadline: Date.now() + 20_000 });
call.write(messages.shift()!);
for await (const answer of call) {
  process.stdout.write(`${answer}\n`);
  if (messages.length > 0) call.write(messages.shift()!);
  else call.end();
}
client.close();
