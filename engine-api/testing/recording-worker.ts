// The thread of recording-proxy.ts. It writes what each connection has carried to the files NUMBER.sent and NUMBER.received.
import { appendFileSync, writeFileSync } from "node:fs";
import { connect, createServer, type Socket } from "node:net";
import { join } from "node:path";
import { parentPort, workerData } from "node:worker_threads";

const { socket, target, folder } = workerData as Readonly<Record<"socket" | "target" | "folder", string>>;

const forward = (from: Socket, to: Socket, file: string): void => {
  writeFileSync(file, "");
  from.on("data", (piece) => appendFileSync(file, piece)).pipe(to);
  // The other side still gets what was read before the error.
  from.on("error", () => to.destroySoon());
};

let connections = 0;
createServer({ allowHalfOpen: true }, (client) => {
  const server = connect({ path: target, allowHalfOpen: true });
  const name = join(folder, String(connections++));
  forward(client, server, `${name}.sent`);
  forward(server, client, `${name}.received`);
}).listen(socket, () => parentPort!.postMessage("listening"));
