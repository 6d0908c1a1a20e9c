import { expect } from "chai";
import { fieldError, type TswarmError } from "#base/errors.ts";
import { skopeoFailure } from "./skopeo-error.ts";

const registryError = (registry: string, subject: string, stderr: string): TswarmError => {
  const { code, message, remedy } = skopeoFailure(registry, stderr);
  return fieldError(code, "image", `${subject}: ${message}`, remedy);
};

describe("errors of skopeo", () => {
  const fatal = (text: string) => `time="2026-01-01T00:00:00Z" level=fatal msg=${JSON.stringify(text)}\n`;
  const cases: readonly [string, string, string][] = [
    [
      'Error parsing image name "docker://a/b:1": reading manifest 1 in a/b: manifest unknown: manifest unknown',
      "not_found",
      "image: b:1: reading manifest 1 in a/b: manifest unknown. Check the name and the tag.",
    ],
    [
      'Error parsing image name "docker://a/b:1": pinging container registry a: Get "https://a/v2/": dial tcp: no such host',
      "unavailable",
      "image: b:1: dial tcp: no such host. Check the address, and the node's network and DNS.",
    ],
    [
      "initializing source docker://a/b:1: reading manifest 1 in a/b: errors:\ndenied: no access\nunauthorized: no login\n",
      "forbidden",
      "image: b:1: reading manifest 1 in a/b: errors:; denied: no access; unauthorized: no login. " +
        "Check the name, and log in with docker login, or on the node: tsctl login -u USER a.",
    ],
    [
      'Get "https://a/v2/": http: server gave HTTP response to HTTPS client',
      "unavailable",
      "image: b:1: http: server gave HTTP response to HTTPS client. " +
        "Allow HTTP for a in /etc/containers/registries.conf on the node (insecure = true).",
    ],
    [
      'Get "https://a/v2/": context deadline exceeded',
      "unavailable",
      "image: b:1: context deadline exceeded. " + "Check the address, and the node's network and DNS.",
    ],
    [
      "writing blob: write /tmp/blob: no space left on device",
      "exhausted",
      "image: b:1: writing blob: write /tmp/blob: no space left on device. " +
        "Free space on the node, for example with `tsctl system prune`.",
    ],
  ];
  for (const [text, code, message] of cases)
    it(`have a remedy: ${text.slice(-40).trim()}`, () => {
      const error = registryError("a", "b:1", fatal(text));
      expect([error.code, error.message]).to.deep.equal([code, message]);
    });

  it("show what a hostile registry has sent, and only the beginning of it", () => {
    const quoted = 'level=fatal msg="denied: \\x1b[31m\\a \\"\\\\x\\""';
    expect(registryError("a", "b:1", quoted).message).to.contain('b:1: denied: \ufffd[31m\ufffd "\\x"');
    // With a quadratic time, the test would never end.
    expect(registryError("a", "b:1", fatal(`x${" ".repeat(4_000_000)}x`)).message).to.have.lengthOf.below(2_000);
  });

  it("keep output that is not in the format of skopeo", () => {
    expect(registryError("a", "b:1", "panic: x").message).to.contain("b:1: panic: x");
  });
});
