import { expect } from "chai";
import { readUsers } from "./htpasswd.ts";

const bcrypt = (cost) => `$2y$${cost}$${"a".repeat(53)}`;
const HASH = bcrypt("05");

describe("the users of basic_auth", () => {
  it("are read from files as people save them", () => {
    const text = `\uFEFF# staff\r\n\r\n  ann:${HASH}:Ann Smith  \r\nj ö:$apr1$salt$${"b".repeat(22)}`;
    for (const encoding of ["utf8", "utf16le"])
      expect(readUsers(Buffer.from(text, encoding)).map(({ name }) => name)).to.deep.equal(["ann", "j ö"]);
  });

  for (const [line, reason] of Object.entries({
    "bob:secret": "line 2 has no hash",
    "bob:{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ=": "line 2 has no hash",
    [`bob:${HASH}' insecure-password 'x`]: "line 2 has no hash",
    [`bob:${HASH.slice(0, -1)}`]: "line 2 has no hash",
    [`bob:${HASH.split("$").join("$$")}`]: 'line 2 has "$$"',
    [`bob:${bcrypt(13)}`]: "too long",
    [`bob:$6$rounds=656000$salt$${"a".repeat(86)}`]: "too long",
    [`ann:${HASH}`]: "line 2 repeats a name",
    [`b\tob:${HASH}`]: "control character",
    [HASH]: "line 2 is not NAME:HASH",
  }))
    it(`refuse ${line.slice(0, 24)}, without quoting it`, () => {
      const problem = readUsers(Buffer.from(`ann:${HASH}\n${line}\n`));
      expect(problem.reason).to.contain(reason).and.not.contain("secret").and.not.contain("aaaa");
    });

  it("are at least one, and at most 1,000", () => {
    expect(readUsers(Buffer.from("# nobody\n")).reason).to.equal("has no user");
    const lines = Array.from({ length: 1_001 }, (_, i) => `u${i}:${HASH}`);
    expect(readUsers(Buffer.from(lines.join("\n"))).reason).to.equal("has 1001 users");
  });
});
