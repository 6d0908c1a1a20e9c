// The plan of a build: stages with steps, in which no variable is left.
import { TswarmError } from "#base/errors.ts";
import type { ImageSettings } from "#node-agent/storage/images/image-settings.ts";

/** The configuration of an image (config.md of the image-spec). */
export type Configuration = {
  readonly architecture?: string;
  readonly variant?: string;
  readonly author?: string;
  readonly created?: string;
  readonly config?: ImageSettings;
  readonly history?: readonly History[];
  readonly rootfs?: { readonly diff_ids?: readonly string[] | null };
};

export type History = { readonly created?: string; readonly created_by?: string; readonly empty_layer?: boolean };

export type BaseImage = { readonly digest: string; readonly configuration: Configuration };

/** Where files come from. `folder`: a context of the client. */
export type Origin = { readonly stage: Stage } | { readonly folder: string };

/** Some files of an origin. All paths and patterns are relative, and "" is the root. */
export type Selection = {
  readonly path: string;
  readonly hasWildcards: boolean;
  /** Patterns as in .dockerignore, below `path`. */
  readonly excludes: readonly string[];
  /** With `--parents`, the pattern of the files below `path`. */
  readonly only?: string;
};

export type SelectedFiles = { readonly origin: Origin; readonly selection: Selection };

export type CopySource =
  | ({ readonly kind: "files"; readonly unpacks: boolean } & SelectedFiles)
  | { readonly kind: "url"; readonly unpacks: boolean; readonly url: string; readonly checksum: string }
  | { readonly kind: "text"; readonly name: string; readonly content: string };

export type Copy = {
  readonly kind: "copy";
  readonly sources: readonly CopySource[];
  /** Absolute. With a slash at the end, it is a folder. */
  readonly target: string;
  readonly chown: string;
  readonly chmod: string;
};

export type Rights = { readonly uid: number; readonly gid: number; readonly mode: number };

/** `target` is absolute. That of a secret is empty if it only becomes a variable. */
export type Mount = { readonly target: string } & (
  | { readonly type: "bind"; readonly files: SelectedFiles; readonly isWritable: boolean }
  | { readonly type: "tmpfs"; readonly sizeBytes: number }
  | { readonly type: "script"; readonly content: string }
  | ({
      readonly type: "secret" | "ssh";
      readonly id: string;
      readonly env: string;
      readonly isRequired: boolean;
    } & Rights)
  | ({
      readonly type: "cache";
      readonly id: string;
      readonly sharing: string;
      readonly isWritable: boolean;
      /** What a new one begins with. */
      readonly files?: SelectedFiles;
    } & Rights)
);

export type Run = {
  readonly kind: "run";
  readonly args: readonly string[];
  readonly env: readonly string[];
  readonly user: string;
  readonly cwd: string;
  readonly network: string;
  readonly mounts: readonly Mount[];
  /** The command for errors, without its here-documents. */
  readonly shown: string;
};

export type Workdir = { readonly kind: "workdir"; readonly path: string; readonly user: string };

export type Action = Copy | Run | Workdir;

export type Step = {
  /** As the user wrote it. So the history of the image has no values of build arguments. */
  readonly text: string;
  /** A trigger has that of its FROM. Undefined if the builder has added it. */
  readonly line?: number | undefined;
  /** It comes from an ONBUILD instruction of the base. */
  readonly isTrigger: boolean;
  /** The settings that it changes. */
  readonly change?: ImageSettings | undefined;
  /** Undefined if it changes no files. */
  readonly action?: Action | undefined;
};

export type Stage = {
  /** Its FROM instruction. Empty for an image that only gives files to other stages. */
  readonly text: string;
  /** Undefined: scratch. */
  readonly base: { readonly stage: Stage } | { readonly image: BaseImage } | undefined;
  readonly steps: readonly Step[];
  /** After the last step, without layers and history. */
  readonly configuration: Configuration;
  /** Those of ENV and ARG, which stages that are based on it have too. */
  readonly variables: ReadonlyMap<string, string>;
};

/** All that an action reads from other stages and from contexts. */
export const selectedBy = (action: Action | undefined): SelectedFiles[] => {
  if (action?.kind === "copy") return action.sources.filter((source) => source.kind === "files");
  return action?.kind === "run" ? action.mounts.flatMap((mount) => ("files" in mount && mount.files) || []) : [];
};

/** Adds the instruction that has caused an error to its message. */
export const blame = (error: unknown, { line, text }: Pick<Step, "line" | "text">): unknown => {
  if (!(error instanceof TswarmError) || error.code === "cancelled" || line === undefined) return error;
  const { code, message, issues } = error;
  return new TswarmError(code, `${message}\nDockerfile, line ${line}: ${text.slice(0, 200)}`, { issues, cause: error });
};

/** What an instruction can refer to. */
export type Scope = {
  expand(word: string): string;
  /** The same for a here-document. */
  expandDocument(text: string): string;
  /** For the value of `--from`. Undefined stands for the context. */
  originOf(from: string | undefined): Origin;
  readonly settings: ImageSettings;
  readonly variables: ReadonlyMap<string, string>;
};
