import { expect } from "chai";
import { withoutCredentials } from "./redact.ts";

describe("the error of a DNS provider", () => {
  const values = ["hmac-sha256:acme:c2Vj/cmV0+a2V5", "my pw 1", "x1"];

  for (const [text, shown] of Object.entries({
    "403 Forbidden for url: https://dns.test/zones": "403 Forbidden for url: https://dns.test/zones",
    "bad key 'c2Vj/cmV0+a2V5'": "bad key '***'",
    "bad key c2Vj%2FcmV0%2Ba2V5": "bad key ***",
    "login x1 with my pw 1 failed": "login *** with *** failed",
    "GET https://dns.test/?token=unknown failed": "GET *** failed",
    "proxy http://me:pw@proxy.test is down": "proxy *** is down",
    "sent Basic eDE6cHc": "sent Basic ***",
    "token abcdefghij0123456789abcdefghij has expired": "token *** has expired",
  }))
    it(`is shown as "${shown}"`, () => expect(withoutCredentials(text, values)).to.equal(shown));
});
