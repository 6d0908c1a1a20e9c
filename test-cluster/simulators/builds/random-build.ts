// Generates a context and a Dockerfile from a seed. Their steps give the same files in each run.
// biome-ignore-all lint/suspicious/noTemplateCurlyInString: variables of Dockerfiles
import { execFileSync } from "node:child_process";
import { chmodSync, linkSync, mkdirSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { BASE } from "#node-agent/build/testing/local-builder.ts";

export type Dice = {
  below(count: number): number;
  of<T>(...items: T[]): T;
  /** The text in one of `count` cases, and otherwise "". */
  maybe(count: number, text: string): string;
};

/** @param changed the throws with these numbers have another result */
export const diceOf = (seed: number, changed: readonly number[] = []): Dice => {
  let [state, throws] = [seed, 0];
  const below = (count: number): number => {
    state = (state + 0x9e3779b9) | 0;
    const mixed = Math.imul(state ^ (state >>> 16), 0x21f0aaad);
    const again = Math.imul(mixed ^ (mixed >>> 15), 0x735a2d97);
    return (((again ^ (again >>> 15)) >>> 0) + Number(changed.includes(throws++))) % count;
  };
  return {
    below,
    of: (...items) => items[below(items.length)]!,
    maybe: (count, text) => (below(count) === 0 ? text : ""),
  };
};

export const FILES = [
  ...["a.txt", "b.txt", ".env", "run.sh", "with space", "src/main.c", "src/a.txt", "src/.env", "src/lib/x.c"],
  ...["src/lib/deep/y.md", "docs/a.md", "docs/ü.md", "web/index.html"],
];

const IGNORED = ["*.md", "**/*.md", "docs", "!docs/a.md", "src/lib", "!src/lib/x.c", "**/.env", "b.???", "/web/*"];

export const writeContext = (dice: Dice, dir: string): void => {
  rmSync(dir, { recursive: true, force: true });
  for (const name of FILES) {
    mkdirSync(dirname(join(dir, name)), { recursive: true });
    writeFileSync(join(dir, name), dice.below(8) === 0 ? "" : `${name} ${dice.below(100)}\n`);
    chmodSync(join(dir, name), dice.of(0o644, 0o644, 0o755, 0o664, 0o4755, 0o444));
  }
  mkdirSync(join(dir, "empty"));
  for (const name of ["src", "src/lib", "web", "empty"])
    chmodSync(join(dir, name), dice.of(0o755, 0o775, 0o1777, 0o705));
  symlinkSync(dice.of("a.txt", "src/main.c", "/b.txt"), join(dir, "link"));
  symlinkSync(dice.of("src", "/web", "../src"), join(dir, "folder-link"));
  symlinkSync(dice.of("main.c", "../a.txt", "/etc/passwd", "nowhere"), join(dir, "src/link"));
  linkSync(join(dir, "src/main.c"), join(dir, "src/same.c"));
  const flags = ["--sort=name", "--mtime=@0", "--owner=7", "--group=8", "--numeric-owner"];
  const members = dice.of(["src"], ["./src/lib", "./a.txt"], ["src/lib/x.c", "link"]);
  execFileSync("tar", [dice.of("-cf", "-czf", "-cJf"), "files.tar", ...flags, ...members], { cwd: dir });
  writeFileSync(join(dir, ".dockerignore"), IGNORED.filter(() => dice.below(9) === 0).join("\n"));
};

const NAMES = ["A", "B", "V", "FROM_BASE"];

const textOf = (dice: Dice): string => {
  const [name, other] = [dice.of(...NAMES, "UNSET", "TARGETARCH"), dice.of(...NAMES)];
  const operator = dice.of(":-", "-", ":+", "+");
  const trim = dice.of("#v", "#*.", "##*.", "%.*", "%%.*", "#?", "%3", "/./-", "//./_", "/v*./x");
  const part = dice.of(
    ...["v1.2.3", "x", '"two words"', "'$A'", "a\\ b", "\\$A", '"q\\"\\n"', '""', "ü", "a=b", "#"],
    ...[`$${name}`, `\${${name}}z`, `"$${name} \${${other}}"`, `\${${name}${trim}}`],
    ...[`\${${name}${operator}${dice.of("d", `$${other}`, `\${${other}:-e}`, "'s'")}}`],
  );
  return dice.below(5) === 0 ? part + textOf(dice) : part;
};

const listOf = (dice: Dice, most: number, item: () => string): string[] =>
  Array.from({ length: 1 + dice.below(most) }, item);

const targetOf = (dice: Dice, isRecent: boolean): string =>
  dice.of(
    "/out/",
    "/out/",
    "./",
    ".",
    "sub/",
    "/out/new/deep/",
    "/tmp/",
    "/bin/",
    "/home/web",
    "/out/v${V:-0}/",
    isRecent ? "../up/." : "../up/",
  );

const settingOf = (dice: Dice, _stages: readonly string[], isRecent: boolean): string => {
  const pairs = (): string =>
    listOf(dice, 3, () => `${dice.of(...NAMES)}=${textOf(dice)}`).join(dice.of(" ", " \\\n  ", " \\\n# c\n\n "));
  const command = dice.of("echo $A  b", '["a", "b c"]', "[a]", isRecent ? '["x"] y' : "x y", "[]");
  return dice.of(
    ...[`ENV ${pairs()}`, `env ${pairs()}`, `ENV ${dice.of(...NAMES)} ${textOf(dice)}  more`, `LABEL ${pairs()}`],
    ...[
      `ARG ${dice.of(...NAMES, "TARGETARCH")}`,
      `ARG ${dice.of(...NAMES)}=${textOf(dice)}`,
      `ARG A B=${textOf(dice)}`,
    ],
    ...[`LABEL "a b"=${textOf(dice)}`, `CMD ${command}`, `ENTRYPOINT ${command}`, "MAINTAINER Some One"],
    ...[`WORKDIR ${dice.of("/app", "rel/x", "..", "/bin/w", "/home/web/p", "/out", '"/a b"', "/w${A:+a}")}`],
    ...[`USER ${dice.of("root", "web", "web:logs", "7", "7:8", "0", "${UNSET:-web}")}`],
    ...[`EXPOSE ${dice.of("80", "53/udp 80", "8000-8002", "${UNSET:-81}/TCP", "$UNSET")}`],
    ...[
      `VOLUME ${dice.of("/out", '["/tmp", "/v w"]', "/a /b/")}`,
      `STOPSIGNAL ${dice.of("9", "SIGINT", "${UNSET:-TERM}")}`,
    ],
    ...[`SHELL ${dice.of('["/bin/sh", "-ec"]', '["env", "S=1", "sh", "-c"]')}`],
    ...[
      `HEALTHCHECK ${dice.of("NONE", "CMD a b", '--interval=1m30s --retries=2 CMD ["a"]', "--start-interval=2s --timeout=0s CMD x")}`,
    ],
  );
};

const copyOf = (dice: Dice, stages: readonly string[], isRecent: boolean): string => {
  const chown = dice.maybe(4, ` --chown=${dice.of("web", "5", "5:6", "web:logs", "root:9", "${UNSET:-3}")}`);
  const chmod = dice.maybe(
    5,
    ` --chmod=${dice.of("755", "0775", "2755", ...(isRecent ? ["u+x,go=rX", "a+rx", "g=u,+rx"] : []))}`,
  );
  const flags = chown + chmod + (chown === "" ? dice.maybe(9, " --link") : "");
  const exclude = isRecent
    ? dice.maybe(3, ` --exclude=${dice.of(".env", "*.c", "**/*.c", "lib", "src/lib", "*/a.*")}`)
    : "";
  const source = (): string =>
    dice.of(
      "a.txt",
      "./run.sh",
      "src",
      "src/",
      "src/*.c",
      "*.txt",
      "link",
      "folder-link",
      "empty",
      ".",
      "none*",
      dice.of("s?c/l?b*", "src/li*"),
      "../a.txt",
      "[ab].txt",
    );
  const ofStage = `--from=${dice.of(BASE, ...stages, ...stages)}${flags}`;
  return dice.of(
    `COPY${flags} ${listOf(dice, 3, source).join(" ")} ${targetOf(dice, isRecent)}`,
    `COPY${flags} ${source()} ${targetOf(dice, isRecent)}`,
    `COPY${flags}${exclude} ${dice.of("src", ".", "src/", "folder-link")} ${targetOf(dice, isRecent)}`,
    `COPY${flags} ${dice.of("a.txt", "link", "src")} ${dice.of("/tmp/named", "named", "/new/named")}${dice.below(99)}`,
    `COPY${flags} ["with space", "${targetOf(dice, isRecent)}"]`,
    `ADD${isRecent ? chown : ""} ${dice.of("files.tar", "files.tar a.txt", "*.tar", "src")} ${dice.of("/unpacked/", "/unpacked/x/", "/home/web/")}`,
    `COPY ${ofStage} ${dice.of("/tmp", "/home", "/tmp/*", "/etc/passwd", isRecent ? "/ou?" : "/hom?", "/bin/bu*")} ${dice.of("/from/", "/tmp/from/")}`,
    `COPY${flags} <<${dice.of("E", '"E"', "-E")} ${dice.of("/tmp/doc", "/out/")}\n\t${textOf(dice)} 'q' ${textOf(dice)}\n# no comment\n\nE`,
  );
};

const runOf = (dice: Dice, stages: readonly string[]): string => {
  const out = `/tmp/r${dice.below(1_000)}`;
  const list =
    'find . | sort | while read -r f; do stat -c \'%N %a %u:%g\' "$f"; [ -L "$f" ] || [ ! -f "$f" ] || md5sum "$f"; done';
  const show = `(env | grep -v ^HOSTNAME= | sort; id; pwd; umask) >${out}`;
  const change = dice.of(
    "mkdir -p /tmp/d/e && echo 1 >/tmp/d/e/f && ln /tmp/d/e/f /tmp/d/g",
    "rm -rf /tmp/d /out/src /out/a.txt; mkdir /tmp/d",
    "mv /out /tmp/moved; mv /tmp/d /tmp/e",
    "ln -sfn /tmp/d /tmp/l; mkfifo /tmp/p; chmod 700 /home/web; chown 9:9 /etc/group",
    "mkdir -p /out; echo below volume >/out/v; echo more >>/out/a.txt",
  );
  return dice.of(
    `RUN ${show}`,
    `RUN ["sh", "-c", "echo $A $0 >${out}", "$B"]`,
    `RUN (${change}) 2>/dev/null; \\\n  true`,
    `RUN (${change}) 2>/dev/null || true`,
    `RUN --mount=type=bind,source=${dice.of("src", ".", "folder-link")},target=/m/n cd /m/n; (${list}) >${out} 2>&1; true`,
    `RUN --mount=source=a.txt,target=/tmp/m,rw cat /tmp/m >${out}; echo x >/tmp/m; true`,
    `RUN --mount=from=${dice.of(BASE, ...stages)},source=/tmp,target=/m,rw cd /m; (${list}) >${out} 2>&1; touch /m/x`,
    `RUN --mount=type=cache,target=/tmp/c/d,id=c${dice.of("", ",uid=33,mode=0700", ",sharing=locked")} stat -c '%a %u:%g' /tmp/c/d >${out}`,
    `RUN --network=none --mount=type=tmpfs,target=/tmp/t touch /tmp/t/x; ls /tmp/t >${out}`,
    `RUN --mount=type=secret,id=${dice.of("token", "none")}${dice.of("", ",uid=33", ",mode=0444")} (stat -c '%n %a %u' /run/secrets/*; wc -c </run/secrets/token) >${out} 2>/dev/null; true`,
    `RUN <<E\necho ${textOf(dice).replace(/^#/, "")} >${out}\n${show}2\nE`,
    `RUN <<-"E"\n#!/bin/sh -e\n\techo $0 $A >${out}\nE`,
    `RUN cat <<E >${out} && cat <<'F' >>${out}\n$A\nE\n$A\nF`,
  );
};

/**
 * Returns the instructions.
 * @param isRecent with what BuildKit of Docker 26 lacks or gets wrong: `--exclude`, modes with letters, `--chown` of archives, a target
 * that ends with a dot, text after JSON, and a wildcard for a folder with a broken link
 */
export const randomDockerfile = (dice: Dice, isRecent: boolean): string[] => {
  const lines = listOf(dice, 3, () => `ARG ${dice.of(...NAMES)}${dice.of("", `=${textOf(dice)}`, "=v1.2.3")}`);
  const stages: string[] = [];
  for (let left = 1 + dice.below(3); left > 0; left--) {
    const base = dice.of(BASE, `\${UNSET:-${BASE}}`, ...stages, ...stages);
    lines.push(`FROM ${base} ${dice.of("AS", "as")} s${stages.length}`);
    const steps = listOf(dice, 8, () => randomInstruction(dice, stages, isRecent));
    // BuildKit of Docker 28 also gives these to the other stages with the same parent.
    const hasSibling = left > 1 && stages.includes(base);
    lines.push(...steps.filter((step) => !(hasSibling && /^(?:LABEL|EXPOSE|VOLUME)/.test(step))));
    stages.push(`s${stages.length}`);
  }
  return lines;
};

const randomInstruction = (dice: Dice, stages: readonly string[], isRecent: boolean): string => {
  // A trigger can't name a stage of the Dockerfile in which it runs.
  const trigger = (): string => {
    const text = dice.of<typeof copyOf>(settingOf, copyOf, runOf)(dice, [], false);
    return /^MAINTAINER|from=/.test(text) ? text : `ONBUILD ${text}`;
  };
  const kind = dice.below(20);
  if (kind < 9) return settingOf(dice, stages, isRecent);
  if (kind < 16) return copyOf(dice, stages, isRecent);
  return kind < 19 ? runOf(dice, stages) : trigger();
};

export const randomArgs = (dice: Dice): Record<string, string> =>
  Object.fromEntries(
    NAMES.flatMap((name) => (dice.below(4) === 0 ? [[name, dice.of("", "given", "v4.5.6", "$A b")]] : [])),
  );
