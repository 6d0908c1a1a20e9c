// biome-ignore-all lint/suspicious/noTemplateCurlyInString: variables of stack files
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { expect } from "chai";
import { tsctl } from "#tsctl/testing/fake-cluster.ts";

const STACK = 'services: { a: { image: "i:${V-none}-${W-none}" } }';
const FILES = {
  "compose.yaml": STACK,
  "../compose.yaml": STACK,
  ".env": "V=dot\nW=dot",
  "prod.env": "V=prod",
  "two.env": "V=two$V",
  "choose.env": "COMPOSE_FILE=other/compose.yaml\nCOMPOSE_PROJECT_NAME=named",
  "other/compose.yaml": STACK,
  "other/.env": "V=other",
  "sub/.env": "W=sub",
  "misplaced/.env": "COMPOSE_ENV_FILES=prod.env",
  "needs.yaml": "services: { a: { image: $X } }\nx-tests: [{ from: a, to: $Y }]",
};

type Env = Record<string, string>;

describe("the input of a stack command", () => {
  const previous = process.cwd();
  let root: string;
  before(() => {
    root = mkdtempSync(join(tmpdir(), "tswarm-read-"));
    for (const [name, text] of Object.entries(FILES)) {
      const path = join(root, "p", name);
      mkdirSync(dirname(path), { recursive: true });
      writeFileSync(path, text);
    }
  });
  after(() => rmSync(root, { recursive: true }));
  const run = async (line: string, env: Env = {}, folder = ".") => {
    process.chdir(join(root, "p", folder));
    try {
      return await tsctl(undefined, line.trim().split(" "), { files: FILES, env });
    } finally {
      process.chdir(previous);
    }
  };
  const chosen = async (flags: string, env: Env = {}, folder?: string): Promise<string> => {
    const { out, err } = await run(`stack config ${flags}`, env, folder);
    return /^name: (\w+)\n.*image: "i:(.*)"/s.exec(out)?.slice(1).join(" ") ?? err;
  };

  // Compose 5.5 gives the same results.
  for (const [flags, env, expected] of [
    ["", {}, "p dot-dot"],
    ["--env-file prod.env", {}, "p prod-none"],
    ["--env-file prod.env", { V: "shell" }, "p shell-none"],
    ["--env-file prod.env --env-file two.env", {}, "p twoprod-none"],
    ["", { COMPOSE_ENV_FILES: "prod.env,two.env" }, "p twoprod-none"],
    ["-c compose.yaml", { COMPOSE_ENV_FILES: "prod.env" }, "p prod-none"],
    ["", { COMPOSE_ENV_FILES: "" }, "p dot-dot"],
    ["--env-file prod.env", { COMPOSE_ENV_FILES: "two.env" }, "p prod-none"],
    ["--env-file choose.env", {}, "named none-none"],
    ["", { COMPOSE_DISABLE_ENV_FILE: "1" }, "p none-none"],
    ["--env-file prod.env", { COMPOSE_DISABLE_ENV_FILE: "true" }, "p prod-none"],
    ["-c other/compose.yaml", {}, "other other-none"],
    ["-c compose.yaml --project-directory sub", {}, "sub none-sub"],
    ["--project-directory other", {}, "other other-none"],
    ["-c compose.yaml", { COMPOSE_PROJECT_NAME: "x" }, "x dot-dot"],
  ] as const)
    it(`is that of Compose with ${flags} ${JSON.stringify(env)}`, async () =>
      expect(await chosen(flags, env)).to.equal(expected));

  it("includes .env of the current folder if the stack file is found elsewhere", async () => {
    expect(await chosen("", {}, "sub")).to.equal("p dot-sub");
  });

  for (const [line, env, message] of [
    ["stack config --env-file none.env", {}, "can't read the file of variables none.env"],
    ["stack config", { COMPOSE_DISABLE_ENV_FILE: "yes" }, "Write true or false"],
    ["stack config --project-directory misplaced", {}, "COMPOSE_ENV_FILES: it has no effect in .env"],
    ["stack config --project-directory none", {}, 'there is no folder "none"'],
    ["stack plan -f prod.yaml", {}, "Write -c prod.yaml"],
    ["stack deploy -c needs.yaml --env-file prod.env s", {}, "at the top of prod.env, each with its value:\nX=\n"],
    ["net test -f needs.yaml --env-file prod.env", {}, "at the top of prod.env, each with its value:\nY=\n"],
  ] as const)
    it(`is refused with ${line} ${JSON.stringify(env)}`, async () => {
      const { code, err } = await run(line, env);
      expect(err).to.contain(message);
      expect(code).not.to.equal(0);
    });
});
