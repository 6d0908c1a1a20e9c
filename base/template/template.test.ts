import { expect } from "chai";
import { executeTemplate } from "./execute.ts";
import { DOCKER_FUNCTIONS, GO_FUNCTIONS } from "./functions.ts";
import { parseTemplate } from "./parse.ts";
import { DATA, GO_CASES } from "./testing/go-cases.ts";

const functions = { ...GO_FUNCTIONS, ...DOCKER_FUNCTIONS };
const fieldOf = (value: unknown, name: string): unknown => {
  if (typeof value !== "object" || value === null || !Object.hasOwn(value, name)) throw new Error(`no field ${name}`);
  return (value as Record<string, unknown>)[name];
};
const expand = (source: string, budget = { steps: 1_000, length: 1_000 }): string =>
  executeTemplate(parseTemplate(source, Object.keys(functions)), DATA, { functions, fieldOf, budget });

describe("a template", () => {
  for (const [source, output] of GO_CASES)
    it(`has the output of Go: ${source}`, () => expect(expand(source)).to.equal(output));

  const errors: [source: string, message: string][] = [
    ["a {{.Name", "character 3: it is not closed"],
    ["{{.Name}} {{.Nope}}", "character 13: no field Nope"],
    ["{{.Name | nope}}", "character 11: there is no function nope. Use and, or, "],
    ["{{.Name | .Image}}", "character 11: a function must follow |"],
    ["{{.Name .Image}}", "character 9: unexpected .Image"],
    ["{{'a'}}", "character 3: a text needs double quotes"],
    ["{{}}", "character 1: a value is missing"],
    ["{{$x}}", "character 3: there is no variable $x"],
    ["{{if .Ready}}{{$x := 1}}{{end}}{{$x}}", "there is no variable $x"],
    ["{{$x = 1}}", "character 3: there is no variable $x"],
    ["{{(.Name}}", "character 3: the parenthesis is not closed"],
    ["{{if .Ready}}", "character 3: if has no {{end}}"],
    ["{{if .Ready}}{{else}}{{else}}{{end}}", "else has no {{end}}"],
    ["{{end}}", "character 3: unexpected end"],
    ["{{break}}", "character 3: break is outside of a range"],
    ['{{template "a"}}', "character 3: template is not supported"],
    ["{{range .Name}}{{end}}", "character 3: range needs a list"],
    ["{{index .Args 3}}", "character 3: index: the list has only 3 items"],
    ["{{index . 0}}", "character 3: index: a map has no positions"],
    ["{{printf `%d` .Name}}", "character 3: printf: an argument is not a number"],
    ["{{printf `%s`}}", "there is no value for verb 1"],
    ["{{printf `%y` 1}}", "verb 1 is not supported"],
    ["{{printf `a` 1}}", "it has 1 values, but uses only 0"],
    ["{{eq .Args .Args}}", "lists and objects can't be compared"],
  ];
  for (const [source, message] of errors)
    it(`is refused with a position: ${source}`, () => expect(() => expand(source)).to.throw(message));

  it("compares numbers and texts with numbers, which differ between Docker and tswarm", () => {
    expect(expand('{{eq .Replicas "3"}} {{gt "10" 9}} {{lt .Replicas "20"}}')).to.equal("true true true");
  });

  it("can't run for ever or fill the memory", () => {
    const loop = "{{range $.Args}}".repeat(12);
    expect(() => expand(`${loop}${"{{end}}".repeat(12)}`)).to.throw("it has too many steps");
    expect(() => expand(`{{eq${" 1".repeat(1_000)}}}`)).to.throw("it has too many steps");
    const double = `{{$x := .Name}}${"{{$x = print $x $x}}".repeat(40)}`;
    expect(() => expand(double)).to.throw("it creates too much text");
    expect(() => expand("{{printf `%9999999s` .Name}}")).to.throw("is wider than 1000 characters");
    expect(() => expand(`{{range .Args}}${"{{range $.Args}}".repeat(9)}${"{{end}}".repeat(10)}`)).to.throw("steps");
    const shared = { steps: 1_000, length: 10 };
    expand("{{.Name}}", shared);
    expect(() => expand(`{{len "${"x".repeat(8)}"}}${"x".repeat(7)}`, shared)).to.throw("it creates too much text");
  });
});
