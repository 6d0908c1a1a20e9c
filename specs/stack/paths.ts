// Converts the relative paths in a stack file to absolute ones, because files from several folders can be merged.
import { isOwnProfile, seccompValue } from "#specs/container/seccomp-profile.ts";
import type { Variables } from "#specs/stack/interpolate.ts";
import type { Child, Node } from "#specs/stack/node.ts";

/** The folder of a stack file, and the user's environment. */
export type Folder = { readonly directory: string | undefined; readonly env: Variables };

/** "./data" and ".env" are relative to the folder, "~" is the user's home. Other texts may be names, and stay unchanged. */
const sourceIn =
  ({ directory, env }: Folder) =>
  (source: string): string => {
    const home = /^~(?=\/|$)/.test(source) ? env.HOME : undefined;
    if (home !== undefined) return home + source.slice(1);
    if (directory === undefined || !source.startsWith(".")) return source;
    const path = directory.split("/").filter((name) => name !== "");
    for (const name of source.split("/")) {
      if (name === "..") path.pop();
      else if (name !== "." && name !== "") path.push(name);
    }
    return `/${path.join("/")}`;
  };

/** The absolute path of a file, which may be written without "./". */
export const fileIn =
  (folder: Folder) =>
  (path: string): string =>
    sourceIn(folder)(/^[/~]/.test(path) ? path : `./${path}`);

export const folderOf = (path: string): string => path.slice(0, Math.max(path.lastIndexOf("/"), 1));

/** An absolute path as it is written in the folder, such as "./conf", "../shared" or ".". */
export const relativePath = (directory: string, path: string): string => {
  const [from = [], to = []] = [directory, path].map((each) => each.split("/").filter((name) => name !== ""));
  const common = from.findIndex((name, i) => name !== to[i]);
  if (common < 0) return [".", ...to.slice(from.length)].join("/");
  return [...from.slice(common).map(() => ".."), ...to.slice(common)].join("/");
};

type Change = (node: Node) => Node;

/** A copy of the tree in which `change` was applied to the nodes at a path. "*" stands for all keys and items. */
const changeNodes = (node: Node, [key, ...rest]: readonly string[], change: Change): Node => {
  if (key === undefined) return change(node);
  const below = (child: Child): Child => ({ ...child, node: changeNodes(child.node, rest, change) });
  if (node.kind === "list") return key === "*" ? { ...node, items: node.items.map(below) } : node;
  if (node.kind === "text" || (key !== "*" && !node.entries.has(key))) return node;
  const entries = [...node.entries].map(([name, child]): [string, Child] => [
    name,
    key === "*" || key === name ? below(child) : child,
  ]);
  return { ...node, entries: new Map(entries) };
};

const inText =
  (absolute: (text: string) => string): Change =>
  (node) => {
    if (node.kind !== "text" || node.isNull) return node;
    const text = absolute(node.text);
    return text === node.text ? node : { ...node, text, relative: node.text };
  };

/** The context of a build may be a repository or an archive on a server. */
const REMOTE_CONTEXT = /^([a-z][a-z-]*:\/\/|git@|github\.com\/)/;

/** Gives builds without a context the folder. It must follow merging, because another file may have the context. */
export const withBuildContexts = (file: Child, directory: string | undefined): Child => {
  const complete: Change = (build) => {
    if (directory === undefined || build.kind !== "mapping" || build.entries.has("context")) return build;
    const context: Child = { ...file, node: { kind: "text", text: directory, isNull: false } };
    return { ...build, entries: new Map(build.entries).set("context", context) };
  };
  return { ...file, node: changeNodes(file.node, ["services", "*", "build"], complete) };
};

export const withAbsolutePaths = (root: Node, folder: Folder): Node => {
  const source = inText(sourceIn(folder));
  // With `--skip-interpolation`, a path may begin with a variable whose value is absolute.
  const pathOf = (text: string): string => (text.startsWith("$") ? text : fileIn(folder)(text));
  const file = inText(fileIn(folder));
  const context = inText((text) => (REMOTE_CONTEXT.test(text) ? text : pathOf(text)));
  const folderIn = (text: string): string =>
    REMOTE_CONTEXT.test(text) || text.startsWith("service:") ? text : pathOf(text);
  const additional: Change = (node) =>
    changeNodes(node, ["*"], inText(node.kind === "list" ? (text) => text.replace(/(?<==).*/s, folderIn) : folderIn));
  // An unset variable must not mount the whole folder, and a template may yield an absolute path.
  const bindSource = inText((text) => (text === "" || text.startsWith("{{") ? text : pathOf(text)));
  const shortMount = inText((text) => text.replace(/^[^:]*(?=:)/, sourceIn(folder)));
  const mount: Change = (node) => {
    if (node.kind !== "mapping") return shortMount(node);
    const type = node.entries.get("type")?.node;
    return changeNodes(node, ["source"], type?.kind === "text" && type.text === "bind" ? bindSource : source);
  };
  const profile = inText((text) => {
    const path = seccompValue(text);
    return path !== undefined && isOwnProfile(path) ? `seccomp=${pathOf(path)}` : text;
  });
  const places: readonly [string, Change][] = [
    ["services.*.build", context],
    ["services.*.build.context", context],
    ["services.*.build.additional_contexts", additional],
    ["services.*.volumes.*", mount],
    ["services.*.env_file", file],
    ["services.*.env_file.*", file],
    ["services.*.env_file.*.path", file],
    ["services.*.label_file", file],
    ["services.*.label_file.*", file],
    ["services.*.security_opt.*", profile],
    ["volumes.*.driver_opts.device", source],
    ["secrets.*.file", file],
    ["configs.*.file", file],
  ];
  return places.reduce((tree, [path, change]) => changeNodes(tree, path.split("."), change), root);
};

/** Makes the sources of mounts relative again, now to this folder. Only such sources are shipped. */
export const withRelativeMounts = (root: Node, directory: string): Node => {
  const source =
    (pattern: RegExp): Change =>
    (node) => {
      if (node.kind !== "text" || node.relative?.startsWith("~") !== false) return node;
      return { ...node, text: node.text.replace(pattern, (path) => relativePath(directory, path)) };
    };
  const mounts = ["services", "*", "volumes", "*"];
  return changeNodes(changeNodes(root, mounts, source(/^[^:]*/)), [...mounts, "source"], source(/^.*/s));
};
