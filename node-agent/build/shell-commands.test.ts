import { expect } from "chai";
import { parseDockerfile } from "./dockerfile.ts";
import { withShells } from "./shell-commands.ts";

describe("the shell of CMD and ENTRYPOINT", () => {
  const shell = 'SHELL ["bash", \\\n "-lc"]';
  const cases: readonly [string, string[], string, string][] = [
    ["is that of SHELL", ["FROM a", shell, "CMD x", "ENTRYPOINT x"], "bash -lc x", "bash -lc x"],
    ["is not that of a later SHELL", ["FROM a", "CMD x", shell, "ENTRYPOINT x"], "/bin/sh -c x", "bash -lc x"],
    ["is not used for JSON", ["FROM a", shell, "CMD x", 'CMD ["/bin/sh", "-c", "x"]'], "/bin/sh -c x", "/bin/sh -c x"],
    ["comes from a stage", ["FROM a AS b", shell, "CMD x", "FROM B", "ENTRYPOINT x"], "bash -lc x", "bash -lc x"],
    ["ignores other stages", ["FROM a", shell, "CMD x", "FROM a", "CMD x"], "/bin/sh -c x", "/bin/sh -c x"],
    ["comes from a base image", ["FROM zsh", "CMD x"], "zsh -c x", "/bin/sh -c x"],
  ];
  for (const [name, lines, ...expected] of cases)
    it(name, () => {
      const shellOf = (image: string) => (image === "zsh" ? ["zsh", "-c"] : undefined);
      const shells = parseDockerfile(lines.join("\n"), {}, "").commandShells(shellOf);
      const { Cmd, Entrypoint } = withShells(
        { Cmd: ["/bin/sh", "-c", "x"], Entrypoint: ["/bin/sh", "-c", "x"] },
        shells,
      );
      expect([Cmd.join(" "), Entrypoint.join(" ")]).to.deep.equal(expected);
    });
});
