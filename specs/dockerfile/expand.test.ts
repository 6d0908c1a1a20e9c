// biome-ignore-all lint/suspicious/noTemplateCurlyInString: variables of Dockerfiles
import { expect } from "chai";
import { expandDocument, expandWord } from "./expand.ts";

describe("variables of Dockerfiles", () => {
  const values = new Map(Object.entries({ A: "a", EMPTY: "", V: "v1.2.3", TEXT: "$A'", HUGE: "x".repeat(3 << 20) }));
  const lookUp = (name) => values.get(name);

  for (const [word, result] of Object.entries({
    "$A-${A}b$B.$": "a-ab.$",
    "\\$A'$A\\'\"$A\\$\\n'\"": "$A$A\\a$\\n'",
    $TEXT: "$A'",
    "${B:-$A} ${B-${EMPTY:-x}} ${EMPTY-y}": "a x ",
    "${A:+1} ${EMPTY:+2} ${EMPTY+3} ${B+4}": "1  3 ",
    "${A:?} ${EMPTY?}": "a ",
    "${V#v} ${V#*.} ${V##*.} ${V#x}": "1.2.3 2.3 3 v1.2.3",
    "${V%.*} ${V%%.*} ${V%?} ${V%\\*}": "v1.2 v1 v1.2. v1.2.3",
    "${V/./-} ${V//./$A} ${V/1*./} ${V//*/x}": "v1-2.3 v1a2a3 v3 x",
  }))
    it(word, () => expect(expandWord(word, lookUp)).to.equal(result));

  it("have another escape character", () => expect(expandWord("c:\\$A`$A", lookUp, "`")).to.equal("c:\\a$A"));

  it("are replaced in quotes of a here-document", () =>
    expect(expandDocument("'$A' \"\\$A", lookUp)).to.equal("'a' \"$A"));

  for (const [word, reason] of [
    ["${B:?set it}", "B: set it"],
    ["${EMPTY:?}", "is not allowed to be empty"],
    ["${A:-b", "the closing } is missing"],
    ["'a", "the closing ' is missing"],
    ["${}", "bad substitution"],
    ["${A:1}", "unsupported modifier"],
    ["$HUGE$HUGE", "more than 4194304 characters"],
    ["${HUGE//x/yy}", "too long"],
    ["${A:-".repeat(60), "nested too deeply"],
  ])
    it(`refuse: ${reason}`, () => expect(() => expandWord(word, lookUp)).to.throw(reason));
});
