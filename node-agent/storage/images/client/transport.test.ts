import { expect } from "chai";
import { isSameServer } from "#base/node/http-client.ts";
import { isSubdomain } from "./transport.ts";

describe("credentials after a redirect", () => {
  for (const [from, to, expected] of [
    ["http://reg.test", "https://reg.test", [true, false]],
    ["https://reg.test", "http://reg.test", [false, false]],
    ["https://reg.test", "https://reg.test:8443", [false, false]],
    ["https://reg.test", "https://eu.reg.test", [false, true]],
    ["https://reg.test", "http://eu.reg.test", [false, false]],
    ["https://reg.test", "https://myreg.test", [false, false]],
  ])
    it(`from ${from} to ${to} are ${expected.includes(true) ? "kept" : "dropped"}`, () => {
      expect([isSameServer, isSubdomain].map((check) => check(new URL(from), new URL(to)))).to.deep.equal(expected);
    });
});
