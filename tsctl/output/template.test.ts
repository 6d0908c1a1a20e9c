import { expect } from "chai";
import { parseTemplate, renderTemplate } from "./template.ts";

const doubled = (times) => `{{$a := "x"}}${"{{$a = print $a $a}}".repeat(times)}`;
const BEYOND_LIMITS = {
  "doubles a text": doubled(40),
  "squares a text": `${doubled(14)}{{join (split $a "") $a}}`,
  "splits a long text": `${doubled(22)}{{len (split $a "")}}`,
  "writes a long text in hexadecimal": `${doubled(22)}{{printf "%x%x" $a $a}}`,
  "nests loops": `${doubled(8)}{{$b := split $a ""}}${"{{range $b}}".repeat(3)}${"{{end}}".repeat(3)}`,
  "nests parentheses": `{{${"(".repeat(50_000)}1${")".repeat(50_000)}}}`,
};

describe("--format", () => {
  for (const [name, source] of Object.entries(BEYOND_LIMITS))
    it(`refuses a template that ${name} beyond the limits`, () => {
      expect(() => renderTemplate(parseTemplate(source), {})).to.throw(/^--format.* too (much|many|deeply)/);
    });

  it("prints a large object", () => {
    const tasks = Array.from({ length: 10_000 }, (_, id) => ({ id, name: "x".repeat(300) }));
    expect(JSON.parse(renderTemplate(parseTemplate("{{json .}}"), { tasks })).tasks).to.have.length(10_000);
  });
});
