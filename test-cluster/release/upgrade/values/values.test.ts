import { readFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { formatDifferences, parseAccepted, without } from "./accepted.ts";
import { compare, mistakeOf } from "./compare.ts";
import { normalize, parseNames } from "./normalize.ts";
import { isCompared, type Mode, parseScript, type Step } from "./script.ts";

const step = (mode: Mode): Step => ({ mode, command: "tsctl ps" });
const result = (stdout: string, exitCode = 0) => ({ exitCode, documents: normalize(stdout, "read", []) });

describe("the comparison of values", () => {
  describe("reads a script", () => {
    it("with modes", () => {
      expect(parseScript("# comment\n\ntsctl ps\nfails: tsctl rm a: b\n")).to.deep.equal([
        { mode: "read", command: "tsctl ps" },
        { mode: "fails", command: "tsctl rm a: b" },
      ]);
    });

    it("and refuses unknown modes and repeated commands", () => {
      expect(() => parseScript("fail: tsctl ps")).to.throw('unknown mode "fail"');
      expect(() => parseScript("tsctl ps\nempty: tsctl ps")).to.throw("repeats a command");
      expect(parseScript("until: tsctl ps\ntsctl ps\nuntil: tsctl ps")).to.have.length(3);
    });
  });

  describe("normalizes", () => {
    const [node, task] = ["n".repeat(25), "abcdefghijklmnopqrstuvwxy"];
    const names = parseNames([`${node} node one`, `${task} task agent.${node}`, `${node} renamed`]);

    it("each form of an id to the first name of its object, and keeps unknown ids", () => {
      const unknown = "z".repeat(25);
      expect(normalize(`${node}\n${task.slice(0, 12)}\n616263646566\n${unknown}\n`, "read", names)).to.deep.equal([
        "<node one>",
        "<task agent.<node one>, short>",
        "<task agent.<node one>, short hex>",
        unknown,
      ]);
      expect(normalize(`{"${node}":["${node}"]}`, "read", names)).to.deep.equal([{ "<node one>": ["<node one>"] }]);
    });

    it("times, pids and versions, but not their absence or their unit", () => {
      const table = [
        [{ at: "2026-12-29T09:01:08.289Z" }, { at: "<time>" }],
        [{ at: "0001-01-01T00:00:00Z" }, { at: "0001-01-01T00:00:00Z" }],
        [{ Status: "Exited (3) About a minute ago" }, { Status: "Exited (3) <duration> ago" }],
        [{ time: 1798534958 }, { time: "<time of 10 digits>" }],
        [{ EngineVersion: "0.1.0" }, { EngineVersion: "<version>" }],
        [{ subnet: "10.1.0.0/24" }, { subnet: "10.1.0.0/24" }],
        [{ pid: 42 }, { pid: "<number>" }],
        [{ pid: 0 }, { pid: 0 }],
        [{ specVersion: 2 }, { specVersion: 2 }],
      ];
      for (const [value, masked] of table) expect(normalize(JSON.stringify(value), "read", [])).to.deep.equal([masked]);
    });

    it("by the mode", () => {
      expect(normalize('[\n  { "a": 1 }\n]\n', "read", [])).to.deep.equal([[{ a: 1 }]]);
      expect(normalize('{"a":1}\n3\n[a b]\n', "read", [])).to.deep.equal([{ a: 1 }, "3", "[a b]"]);
      expect(normalize("b\na\n", "unordered", [])).to.deep.equal(["a", "b"]);
      expect(normalize("a:\n  - 1\n", "yaml", [])).to.deep.equal([{ a: [1] }]);
      expect(normalize("Removed\n", "do", [])).to.deep.equal([]);
    });
  });

  it("finds changed values, types, keys, lists and exit codes, and ignores new keys", () => {
    const table: [earlier: string, later: string, changes: string[]][] = [
      ['{"a":{"b":1}}', '{"c":2,"a":{"d":3,"b":1}}', []],
      ['{"a":1}', '{"a":"1"}', ['out.a: 1 -> "1"']],
      ['{"exitCode":3}', '{"ExitCode":3}', ["out.exitCode: 3 -> missing"]],
      ['{"a":null}', "{}", ["out.a: null -> missing"]],
      ["[]", "{}", ["out: [] -> {}"]],
      ['[{"Names":"bad","State":"failed"}]', '[{"Names":"bad","State":"x"}]', ['out[bad].State: "failed" -> "x"']],
      ["a\nb\n", "", ['out: ["a","b"] -> []']],
      ["a\n", "a\nb\n", ['out: ["a"] -> ["a","b"]']],
      ["a\nb\n", "b\na\n", ['out[0]: "a" -> "b"', 'out[1]: "b" -> "a"']],
    ];
    for (const [earlier, later, changes] of table)
      expect(compare(step("read"), result(earlier), result(later)).map(({ change }) => change)).to.deep.equal(changes);
    expect(compare(step("fails"), result("", 1), result("", 125))).to.deep.equal([
      { command: "tsctl ps", change: "exit code: 1 -> 125" },
    ]);
  });

  it("notices results that the script does not expect", () => {
    expect(mistakeOf(step("read"), result("a\n"))).to.equal(undefined);
    expect(mistakeOf(step("do"), result(""))).to.equal(undefined);
    expect(mistakeOf(step("empty"), result(""))).to.equal(undefined);
    expect(mistakeOf(step("fails"), result("", 1))).to.equal(undefined);
    expect(mistakeOf(step("do"), result("", 2))).to.contain("exits with 2");
    expect(mistakeOf(step("fails"), result(""))).to.contain("succeeds");
    expect(mistakeOf(step("empty"), result("a\n"))).to.contain("prints something");
    for (const stdout of ["", "\n", "null\n"]) expect(mistakeOf(step("read"), result(stdout))).to.contain("nothing");
  });

  describe("accepts", () => {
    const listed = { command: "tsctl ps", change: "out.a: 1 -> 2" };

    it("only the same change of the same command", () => {
      const accepted = parseAccepted(`Why.\n${formatDifferences([listed])}`);
      expect(accepted).to.deep.equal([{ ...listed, reason: "Why." }]);
      const others = [
        { ...listed, change: "out.a: 1 -> 3" },
        { ...listed, command: "tsctl ps -a" },
      ];
      expect(without([listed, ...others], accepted)).to.deep.equal(others);
      expect(without(accepted, others)).to.deep.equal(accepted);
    });

    it("nothing without a reason", () => {
      expect(() => parseAccepted(formatDifferences([listed]))).to.throw("expected a reason");
    });

    it("only commands of the script", () => {
      const read = (name: string): string => readFileSync(join(import.meta.dirname, name), "utf8");
      const commands = parseScript(read("script.txt")).filter(isCompared);
      const listedCommands = parseAccepted(read("accepted.txt")).map(({ command }) => command);
      expect(commands.map(({ command }) => command)).to.include.members(listedCommands);
    });
  });
});
