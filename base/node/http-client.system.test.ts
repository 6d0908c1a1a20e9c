import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { createServer } from "node:https";
import { connect } from "node:net";
import { text } from "node:stream/consumers";
import { createSecureContext } from "node:tls";
import { expect } from "chai";
import { createHttpClient, failureText } from "./http-client.ts";

it("HTTPS over a connection of the caller checks the name of the server", async () => {
  const request =
    "req -x509 -newkey ec -pkeyopt group:P-256 -noenc -keyout - -subj /CN=a -addext subjectAltName=DNS:a.test";
  const pem = execFileSync("openssl", request.split(" "), { stdio: "pipe" });
  const server = createServer({ key: pem, cert: pem }, ({ socket }, response) => response.end(socket.servername));
  await once(server.listen(0, "127.0.0.1"), "listening");
  const get = createHttpClient({
    limitMs: 60_000,
    explain: (failure) => new Error(failureText(failure)),
    secureContext: createSecureContext({ ca: pem }),
    async connect() {
      const socket = connect(server.address().port, "127.0.0.1");
      await once(socket, "connect");
      return socket;
    },
  });
  const answerOf = (url) => get(new URL(url), {}).then(({ body }) => text(body), String);
  try {
    expect(await answerOf("https://a.test/")).to.equal("a.test");
    expect(await answerOf("https://b.test/")).to.contain("altnames");
  } finally {
    server.close();
  }
});
