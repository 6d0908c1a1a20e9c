import { expect } from "chai";
import { Command, Option } from "commander";
import { refusedOptions } from "#tsctl/flags/refused-options.ts";
import { commandItems } from "./commands.ts";
import { jsonKeys } from "./json-keys.ts";
import { offeredItems } from "./offered.ts";
import { describeAdditions, describeRemovals, grownList, LIST_PATH, readList } from "./stored.ts";

describe("commands, flags, JSON keys, stack keys, metrics, events and routes", () => {
  const stored = readList(LIST_PATH);
  let current: string[];
  before(async () => {
    current = await offeredItems();
  });

  it("include all of the stored list", () => {
    expect(stored).to.include("flag tsctl stack deploy --detach");
    const removals = describeRemovals(stored, current);
    if (removals !== undefined) expect.fail(removals);
  });

  it("are all in the stored list", () => {
    const additions = describeAdditions(stored, current);
    if (additions !== undefined) expect.fail(additions);
  });
});

describe("the comparison with the stored list", () => {
  const itemsOf = (change: (command: Command) => Command): string[] =>
    commandItems(new Map([["ls", change(new Command("ls"))]]));
  const before = itemsOf((ls) => ls.alias("list").argument("[name]").option("-a, --all"));
  const removed = (after: readonly string[]): string[] => describeRemovals(before, after)?.split("\n  ").slice(1) ?? [];

  const breaks: Record<string, [(ls: Command) => Command, string[]]> = {
    "a removed alias": [(ls) => ls.argument("[name]").option("-a, --all"), ["command ls: alias list"]],
    "a removed short form": [(ls) => ls.alias("list").argument("[name]").option("--all"), ["flag ls -a for --all"]],
    "a flag that needs a value": [
      (ls) => ls.alias("list").argument("[name]").option("-a, --all <what>"),
      ["flag ls --all"],
    ],
    "a flag that is refused": [
      (ls) => refusedOptions(ls.alias("list").argument("[name]"), { flags: ["-a, --all"], reason: "" }),
      ["flag ls --all", "flag ls -a for --all"],
    ],
    "an argument that is required": [
      (ls) => ls.alias("list").argument("<name>").option("-a, --all"),
      ["command ls: 0 arguments"],
    ],
    "a flag that is required": [
      (ls) => ls.alias("list").argument("[name]").option("-a, --all").requiredOption("--node <node>"),
      ["command ls: no flags"],
    ],
  };
  for (const [name, [change, items]] of Object.entries(breaks))
    it(`reports ${name}`, () => expect(removed(itemsOf(change))).to.deep.equal(items));

  it("accepts a hidden flag and more arguments, and names the command that stores them", () => {
    const after = itemsOf((ls) => ls.alias("list").argument("[name...]").addOption(new Option("-a, --all").hideHelp()));
    expect(removed(after)).to.deep.equal([]);
    expect(describeAdditions(before, after))
      .to.contain("run: node test-cluster/release/compatibility/record.ts")
      .and.to.contain("command ls: 2 arguments");
  });

  it("reports JSON keys that were renamed or have another type", () => {
    const [old, changed] = [{ usage: [{ resting: 1, size: 1 }] }, { usage: [{ quarantined: 1, size: "1" }] }];
    expect(describeRemovals(jsonKeys(old), jsonKeys(changed))).to.equal(
      "These were removed, but programs may use them. Restore them, or delete their lines and add the step to the changelog:\n" +
        "  .usage[].resting number\n  .usage[].size number",
    );
  });

  it("keeps removed items when the list grows", () => expect(grownList(["c", "a"], ["b", "a"])).to.equal("a\nb\nc\n"));
});
