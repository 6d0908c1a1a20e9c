import type { IncomingMessage } from "node:http";
import { PassThrough } from "node:stream";
import { expect } from "chai";
import { parseBody, takeBody } from "#engine-api/http/body.ts";

describe("body of a request for an upgrade", () => {
  it("may arrive in any number of pieces", async () => {
    const socket = new PassThrough();
    const before = socket.listenerCount("close");
    const request = { headers: { "content-length": "20" } } as IncomingMessage;
    const body = takeBody(request, socket, Buffer.from("a"));
    for (let i = 0; i < 20; i++) {
      await new Promise((resolve) => setImmediate(resolve));
      socket.write("b");
    }
    expect((await body).toString()).to.equal(`a${"b".repeat(19)}`);
    expect(socket.listenerCount("close")).to.equal(before);
    expect(String(socket.read())).to.equal("b");
  });

  it("may be chunked if it is empty", async () => {
    const request = { headers: { "transfer-encoding": "chunked" } } as IncomingMessage;
    const socket = new PassThrough();
    expect(await takeBody(request, socket, Buffer.from("0\r\n\r\nnext"))).to.have.length(0);
    expect(String(socket.read())).to.equal("next");
    const refusal = takeBody(request, socket, Buffer.from("2\r\n{}\r\n0\r\n\r\n"));
    expect(await refusal.catch(({ message }) => message)).to.contain("with a Content-Length");
  });
});

describe("a body that is not JSON", () => {
  it("is refused in Docker's words", () => {
    const parse = (text: string) => () => parseBody(Buffer.from(text), "application/json");
    expect(parse("{x")).to.throw("invalid character 'x' looking for beginning of object key string");
    expect(parse("{} x")).to.throw("unexpected content after JSON");
    expect(parse("[1,")).to.throw("invalid JSON");
  });
});
