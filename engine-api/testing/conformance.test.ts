import { expect } from "chai";
import { conformanceProblems } from "./conformance.ts";
import { exchangesOf } from "./http-exchanges.ts";

const JSON_TYPE = "Content-Type: application/json";

const message = (first: string, body?: unknown): string => {
  const text = JSON.stringify(body) ?? "";
  return `${first}\r\n${JSON_TYPE}\r\nContent-Length: ${text.length}\r\n\r\n${text}`;
};
const chunk = (text: string): string => `${text.length.toString(16)}\r\n${text}\r\n`;

const problemsOf = (sent: readonly string[], received: readonly string[]): string[] =>
  conformanceProblems(exchangesOf(Buffer.from(sent.join("")), Buffer.from(received.join(""))));

describe("conformance of recorded connections", () => {
  it("finds wrong operations, parameters, bodies and statuses", () => {
    const sent = [
      message("HEAD /_ping HTTP/1.1"),
      message("POST /v1.44/containers/create?nme=a HTTP/1.1", { Image: 1 }),
      message("DELETE /v1.44/volumes/a HTTP/1.1"),
      message("GET /nothing HTTP/1.1"),
    ];
    const received = [
      "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n",
      message("HTTP/1.1 201 Created", { Id: "a" }),
      message("HTTP/1.1 200 OK"),
      message("HTTP/1.1 404 Not Found"),
    ];
    expect(problemsOf(sent, received)).to.deep.equal([
      "DELETE /volumes/{name} answer: status 200 is unknown",
      "GET /nothing is unknown",
      "POST /containers/create answer: body.Warnings is missing",
      "POST /containers/create request: body.Image is integer, not string",
      "POST /containers/create request: query.nme is unknown",
    ]);
  });

  it("checks each complete line of a stream that is cut off", () => {
    const head = `HTTP/1.1 200 OK\r\n${JSON_TYPE}\r\nTransfer-Encoding: chunked\r\n\r\n`;
    const received = [head, chunk('{"time":1}\n{"ti'), chunk('me":"now"}\n'), chunk('{"Ty')];
    expect(problemsOf([message("GET /events HTTP/1.1")], received)).to.deep.equal([
      "GET /events answer: body.time is string, not integer",
    ]);
  });

  it("does not take the bytes after an upgrade for requests", () => {
    const sent = [message("POST /containers/a/attach HTTP/1.1"), message("GET /nothing HTTP/1.1")];
    const received = ["HTTP/1.1 101 UPGRADED\r\n\r\n", message("HTTP/1.1 200 OK")];
    expect(problemsOf(sent, received)).to.deep.equal([]);
  });
});
