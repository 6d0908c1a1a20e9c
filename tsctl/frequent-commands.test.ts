import { expect } from "chai";
import type { Command } from "commander";
import type { Cli } from "#tsctl/cli.ts";
import { FREQUENT_COMMANDS, frequentProgram } from "#tsctl/frequent-commands.ts";
import { makeProgram } from "#tsctl/program.ts";
import { cacheName } from "#tsctl/start/command-words.ts";

describe("frequent commands", () => {
  const cli = { env: {} } as Cli;

  it("are the same alone as among all commands", async () => {
    for (const name of FREQUENT_COMMANDS) {
      const words = name.split(" ");
      const helpIn = (program: Command): string =>
        words.reduce((parent, word) => parent.commands.find((c) => c.name() === word)!, program).helpInformation();
      expect(helpIn((await frequentProgram(cli, words))!), name).to.equal(helpIn(makeProgram(cli, words)));
    }
  });

  for (const [line, isAlone, cache] of [
    ["node ls -q", true, "node-ls"],
    ["-H ps --context=run node ls", true, "node-ls"],
    ["run node ls", true, "run"],
    ["node ls --help", true, "help"],
    ["-c ps node promote ls", false, "node"],
    ["--help ps", false, "help"],
    ["../x", false, "help"],
    ["--host", false, "help"],
  ] as const)
    it(`tsctl ${line} loads ${isAlone ? "one command" : "all commands"}, with the cache ${cache}`, async () => {
      expect((await frequentProgram(cli, line.split(" "))) !== undefined).to.equal(isAlone);
      expect(cacheName(FREQUENT_COMMANDS, line.split(" "))).to.equal(cache);
    });
});
