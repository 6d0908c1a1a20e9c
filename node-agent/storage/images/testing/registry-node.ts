// A node for tests of registries, with its own /etc, home folder and image store. It notes its pauses instead of waiting.
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { TswarmError } from "#base/errors.ts";
import { silentLogger } from "#base/log.ts";
import type { PullOptions } from "../pull.ts";
import { createRegistry, type Registry, type RegistryOptions } from "../registry.ts";
import { type ImageStore, openImageStore } from "../store.ts";
import { type Habits, MockRegistry } from "./mock-registry.ts";

export type RegistryNode = {
  readonly root: string;
  readonly images: ImageStore;
  readonly registry: Registry;
  readonly pauses: readonly number[];
  /** Writes an executable file below `root`, which is also the home folder, and has bin/ in PATH. */
  write(path: string, content: string | object): void;
  /** Returns the content of the image's file "file", or the code and message of the error. */
  pull(image: string, options?: PullOptions): Promise<string>;
};

export const errorText = (thrown: unknown): string => {
  const { code, message } = TswarmError.from(thrown);
  return `${code} ${message}`;
};

const cleanups: (() => void)[] = [];

/** Removes all nodes and mocks. */
export const cleanUp = (): void => {
  for (const cleanup of cleanups.splice(0)) cleanup();
};

export const startMock = (habits: Habits): Promise<MockRegistry> => {
  const mock = new MockRegistry(habits);
  cleanups.push(() => mock.close());
  return mock.start();
};

export const startNode = async (
  variables: Record<string, string> = {},
  options: Pick<RegistryOptions, "answerLimitMs"> = {},
): Promise<RegistryNode> => {
  const root = mkdtempSync(join(tmpdir(), "tswarm-registry-node-"));
  cleanups.push(() => rmSync(root, { recursive: true, force: true }));
  const images = await openImageStore({ dir: join(root, "images"), logger: silentLogger });
  const pauses: number[] = [];
  const registry = createRegistry({
    ...options,
    images,
    credentials: join(root, "logins.json"),
    runDir: root,
    host: { root, env: { HOME: root, PATH: `${root}/bin:/usr/bin`, ...variables } },
    sleep: async (ms) => void pauses.push(ms),
  });
  const fileOf = (digest: string): string => readFileSync(join(images.resolve(digest)!.layers[0]!, "file"), "utf8");
  return {
    root,
    images,
    registry,
    pauses,
    write(path, content) {
      mkdirSync(dirname(join(root, path)), { recursive: true });
      writeFileSync(join(root, path), typeof content === "string" ? content : JSON.stringify(content), { mode: 0o700 });
    },
    pull: (name, options) => registry.pull(name, "", options).then(({ image }) => fileOf(image.digest), errorText),
  };
};
