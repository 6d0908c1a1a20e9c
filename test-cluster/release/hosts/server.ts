// The server of hosts and outside machines: server.ts NAME PORT...
// It answers TCP and UDP like the image `web`, with its name and the client's address. It prints and refuses requests that
// are meant for a proxy.
import { execFileSync } from "node:child_process";
import { createSocket } from "node:dgram";
import { createServer } from "node:net";

const [name, ...ports] = process.argv.slice(2);
const answerTo = (client = ""): string => `${name} 1 ${client.replace("::ffff:", "")}\n`;

const links: { addr_info: { local?: string }[] }[] = JSON.parse(
  execFileSync("ip", ["-j", "addr", "show", "scope", "global"], { encoding: "utf8" }),
);
const addresses = links.flatMap((link) => link.addr_info.flatMap(({ local }) => local ?? []));

for (const port of ports.map(Number)) {
  createServer((socket) => {
    socket.on("error", () => socket.destroy());
    socket.once("data", (data) => {
      const [request = ""] = String(data).split("\r\n");
      if (request.startsWith("GET / "))
        return void socket.end(`HTTP/1.0 200 OK\r\n\r\n${answerTo(socket.remoteAddress)}`);
      console.log(`${socket.remoteAddress} ${request}`);
      socket.end("HTTP/1.0 403 Forbidden\r\n\r\n");
    });
  }).listen(port);
  // A socket for all addresses would not answer from the one that was asked.
  for (const address of addresses) {
    const socket = createSocket(address.includes(":") ? "udp6" : "udp4");
    socket.on("message", (_, client) => socket.send(answerTo(client.address), client.port, client.address));
    socket.on("error", (error) => console.error(error.message));
    socket.bind(port, address);
  }
}
