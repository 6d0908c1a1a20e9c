import { execFileSync } from "node:child_process";
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { disguisedTarget, TARGET_FUNCTIONS } from "./mount-targets.ts";

describe("targets of RUN --mount", () => {
  let dir: string;
  let root: string;
  beforeEach(() => {
    dir = mkdtempSync(join(tmpdir(), "mount-targets-"));
    root = join(dir, "rootfs");
    mkdirSync(join(root, "app/kept"), { recursive: true });
  });
  afterEach(() => rmSync(dir, { recursive: true }));

  const call = (...command: readonly string[]): void => {
    const env = { PATH: process.env.PATH, XDG_RUNTIME_DIR: dir, config: join(dir, "config.json") };
    execFileSync("sh", ["-c", `${TARGET_FUNCTIONS}\n"$@"`, "sh", ...command], { env });
  };
  const configOf = (destinations: readonly string[]) => ({
    process: { args: ['echo "cwd":"/x","mounts":[{}]'], cwd: "/app" },
    root: { path: root },
    mounts: destinations.map((destination) => ({ destination, options: ["ro"] })),
    linux: {},
  });
  const create = (...targets: readonly string[]): unknown => {
    const file = join(dir, "config.json");
    // As Go writes it.
    writeFileSync(
      file,
      JSON.stringify(configOf(["/etc/hosts", ...targets.map(disguisedTarget)])).replaceAll("&", "\\u0026"),
    );
    call("restore_targets", "create", "--bundle", dir, "--pid-file", "pid", "name");
    return JSON.parse(readFileSync(file, "utf8"));
  };
  const filesAfterDelete = (): string[] => {
    call("remove_mount_points", "delete", "name");
    return readdirSync(root, { recursive: true, encoding: "utf8" }).sort();
  };

  it("are relative to the working directory, and come after those that contain them", () => {
    expect(create("go.sum", "/go/pkg/mod/", ".", "../etc", 'a"}],\\b')).to.deep.equal(
      configOf(["/app", "/etc", "/etc/hosts", "/app/go.sum", '/app/a"}],\\b', "/go/pkg/mod"]),
    );
  });

  it("stay in the image if they were there before, or if the step has put files there", () => {
    create("kept", "go.sum", "/go/pkg/mod", "/used/cache");
    for (const folder of ["go/pkg/mod", "used/cache"]) mkdirSync(join(root, folder), { recursive: true });
    for (const file of ["app/go.sum", "used/file"]) writeFileSync(join(root, file), "");
    expect(filesAfterDelete()).to.deep.equal(["app", "app/kept", "used", "used/file"]);
  });

  it("are removed also if JSON escapes their names", () => {
    const name = 'a&"\\u0026';
    create(name);
    mkdirSync(join(root, "app", name));
    expect(filesAfterDelete()).to.deep.equal(["app", "app/kept"]);
  });

  it("follow links only within the container", () => {
    const outside = join(dir, "outside");
    mkdirSync(join(outside, "empty"), { recursive: true });
    symlinkSync("/app", join(root, "link"));
    symlinkSync("loop", join(root, "loop"));
    create("/link/new", "/later/empty", "/loop/a");
    mkdirSync(join(root, "app/new"));
    symlinkSync(outside, join(root, "later"));
    call("remove_mount_points", "delete", "name");
    expect([readdirSync(join(root, "app")), readdirSync(outside)]).to.deep.equal([["kept"], ["empty"]]);
  });
});
