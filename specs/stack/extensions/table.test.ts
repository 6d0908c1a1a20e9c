import { expect } from "chai";
import { TswarmError } from "#base/errors.ts";
import { SETTINGS } from "#specs/settings/table.ts";
import * as tables from "#specs/stack/keys.ts";
import { networkTestWarnings } from "#specs/stack/network-tests.ts";
import { parseStack } from "#specs/stack/testing/parse-stack.ts";
import { EXTENSIONS, pathBelow } from "./table.ts";

/** A correct file with many kinds of mappings. Each object is named "a". */
const FILE = {
  services: {
    a: {
      image: "i",
      build: { context: "/src" },
      healthcheck: { test: "true" },
      logging: { driver: "journald" },
      ports: [{ target: 80 }],
      volumes: [
        {
          type: "volume",
          source: "a",
          target: "/a",
          read_only: true,
          volume: {},
          "x-backup": { keep: { last: 1, daily: 7 } },
        },
      ],
      networks: { a: {} },
      secrets: [{ source: "a" }],
      configs: [{ source: "a" }],
      deploy: { resources: { limits: {} }, placement: {}, update_config: {}, rollback_config: {} },
      "x-canary": {},
      "x-autoscale": { max: 2, cpu: "50%" },
      "x-ports": [{ host: "a.test", port: 80 }],
      "x-policy": { allow_from: [{ from: "a" }], allow_to: [{ to: "a" }] },
    },
  },
  networks: { a: { ipam: { config: [{ subnet: "10.9.0.0/24" }] }, "x-policy": {} } },
  volumes: { a: { "x-backup": { schedule: "@daily", keep: { last: 1, daily: 7 } } } },
  secrets: { a: { external: true } },
  configs: { a: { external: true } },
  "x-tests": [{ from: "a", to: "a:80", fault: { delay: "1ms" } }],
};

const unwrap = (value) => (Array.isArray(value) ? value[0] : value);

const levelsOf = (value, path = "") => {
  if (typeof value !== "object") return [];
  const below = Object.entries(value).flatMap(([key, inner]) =>
    levelsOf(unwrap(inner), pathBelow(path, key === "a" ? "*" : key)),
  );
  return "a" in value ? below : [path, ...below];
};
const LEVELS = levelsOf(FILE);

/** The warnings or the error for the file with this value at the paths, in the notation of the table. */
const answerTo = (paths, value) => {
  const file = structuredClone(FILE);
  for (const path of paths) {
    const keys = path.replaceAll("*", "a").split(".");
    keys.slice(0, -1).reduce((outer, key) => unwrap(outer[key]), file)[keys.at(-1)] = value;
  }
  const asPaths = (text) =>
    text
      .replaceAll("[0]", "")
      .replace(/\.a\b/g, ".*")
      .replace(/, line 1, column \d+/g, "");
  try {
    const { warnings, merged } = parseStack(JSON.stringify(file), { name: "s", env: { EMPTY: "" } });
    return asPaths([...warnings, ...networkTestWarnings(merged)].join("\n"));
  } catch (error) {
    if (!(error instanceof TswarmError)) throw error;
    return `refused: ${asPaths(error.message)}`;
  }
};

const expectIgnored = (paths, remedy = "") => {
  const answer = answerTo(paths, "1");
  for (const path of paths) expect(answer).to.include(`${path}: would be ignored. Write ${remedy}`);
};

describe("the table of extensions", () => {
  it("has each x- key of the settings and of the tables of keys", () => {
    const keys = [
      ...SETTINGS.flatMap(({ stack = "" }) => stack.split(".")),
      ...Object.values(tables).flatMap(({ supported }) => Object.keys(supported)),
    ];
    expect(EXTENSIONS.map(({ key }) => key)).to.include.members(keys.filter((key) => key.startsWith("x-")));
    expect(EXTENSIONS.flatMap(({ options }) => options)).to.include.members(["keep.daily", "promote", "allow_to.to"]);
  });

  it("leaves the keys of other tools alone, at every level", () => {
    const keys = "bake podman casaos develop aws-policies aws-autoscaling restart-policy logging common env note owner";
    const paths = LEVELS.flatMap((level) => keys.split(" ").map((key) => pathBelow(level, `x-${key}`)));
    expect(answerTo(paths, { "x-backup": null })).to.equal("");
  });

  for (const { key, path, options } of EXTENSIONS)
    describe(path, () => {
      const optionPaths = options.map((option) => `${path}.${option}`);

      it("is refused at every other level", () => {
        const wrong = LEVELS.map((level) => pathBelow(level, key)).filter(
          (other) => !EXTENSIONS.some((each) => each.path === other),
        );
        // Only 20 problems are shown.
        while (wrong.length > 0) expectIgnored(wrong.splice(0, 20));
      });

      it("is refused if it is misspelled", () => {
        const slips = [`${path}s`, path.slice(0, -1), path.replace(/(.)(.)$/, "$2$1")];
        const variants = [`x-${key.slice(2).toUpperCase()}`, `x-tswarm-${key.slice(2)}`];
        expectIgnored([...slips.filter((slip) => slip !== path), ...variants.map((to) => path.replace(key, to))], key);
      });

      it("is named if it or a subkey is empty", () => {
        for (const each of [path, ...optionPaths])
          for (const value of [null, "$EMPTY"]) {
            const answer = answerTo([each], value);
            expect(answer).to.include(answer.startsWith("refused") ? path : `${each} is empty`);
          }
      });

      if (options.length > 0)
        it("is named if a subkey is misspelled, has x-, or is joined to the key", () => {
          const slips = optionPaths.map((each) => `${each}z`);
          const answer = answerTo(slips, "1");
          for (const slip of slips) expect(answer).to.include(slip);
          expectIgnored(optionPaths.map((each) => each.replace(/\w+$/, "x-$&")));
          expectIgnored(options.map((option) => `${path}-${option.replaceAll(".", "-")}`));
        });
    });

  it("says what an empty value risks, and refuses it", () => {
    expect(answerTo(["volumes.*.x-backup.keep.daily"], "$EMPTY")).to.match(
      /^refused: volumes.*this rule keeps no snapshot/,
    );
    expect(answerTo(["services.*.x-canary.promote"], null)).to.match(/^refused: services.*promoted automatically/);
  });

  it("notices too little indentation", () => {
    expectIgnored(["services.*.x-promote"], "promote in x-canary");
    expect(answerTo(["volumes.x-backup"], {})).to.include("Indent it further");
  });

  it("recognises a longer name by its subkeys", () => {
    expect(answerTo(["volumes.*.x-backup-policy"], { schedule: "@daily" })).to.include("Write x-backup,");
    expect(answerTo(["volumes.*.x-backup-policy"], { tool: "borg" })).to.equal("");
  });
});
