// The types of the table of settings (`table.ts`). A setting is a field of a service's spec, together with its flags,
// its key in stack files, its names in Docker's API, its description and its validation.
import type { ServiceSpec } from "#proto/gen/types.ts";
import type { FlagReader } from "#specs/flags/amounts.ts";
import type { Issues } from "#specs/issues.ts";
import type { Value } from "#specs/stack/reader.ts";
import type { StackVolume } from "#specs/stack/volume.ts";

/** What flags are converted with, besides their own text. */
export type FlagContext = {
  /** The user's environment, for `-e NAME`. */
  readonly env: Readonly<Record<string, string | undefined>>;
  /** Returns the id of an existing network, because attachments of a stored spec contain ids. */
  readonly networkId?: (name: string) => string;
  /** Receives the items that should be removed but don't exist. */
  readonly missing?: Missing;
  /** The stack of the service, whose members have short names. */
  readonly stack?: string;
};

/**
 * The `--…-rm` flags that name something that the object does not have, such as "--env-rm DEBUG". Docker ignores these,
 * but the user should see a typing error.
 */
export type Missing = Set<string>;

/** What the keys of a service in a stack file are converted with. */
export type StackScope = {
  readonly stack: string;
  /** The key of the service in the file, which is also its DNS name on the stack's networks. */
  readonly service: string;
  /** The keys of all services in the file, also of inactive ones. */
  readonly services: ReadonlySet<string>;
  readonly env: Readonly<Record<string, string | undefined>>;
  /** The names of the networks in the cluster, by their keys in the file. */
  readonly networks: ReadonlyMap<string, string>;
  /** By their keys in the file. */
  readonly volumes: ReadonlyMap<string, StackVolume>;
  /** The names of the secrets and configs in the cluster, by their keys in the file. */
  readonly secrets: ReadonlyMap<string, string>;
  readonly configs: ReadonlyMap<string, string>;
  /** Reads a file that the stack file refers to. Throws if that is not possible. */
  readonly readFile: (path: string) => Buffer;
};

/** How Docker's API writes a type of value, see engine-api/translate/codecs.ts. */
export type JsonType = "text" | "integer" | "number" | "flag" | "duration" | "texts" | "map" | "ulimits" | "rates";

/** The paths of a setting in Docker's API. */
export type ApiPaths = {
  /** In the request that creates a container. `inspect` shows those outside of HostConfig in Config. */
  readonly container?: string;
  /** In the TaskTemplate of a service, for fields below "task". */
  readonly task?: string;
  /** In the spec of a service, for its other fields. */
  readonly service?: string;
};

/** The type of a setting with one value. If the flag is repeated, the last value is used. */
export type Scalar<T> = {
  readonly shape: "scalar";
  /** The placeholder of the value in help texts. Empty for boolean flags. */
  readonly placeholder: string;
  readonly choices?: readonly string[];
  /** Its subkeys, if it is a mapping in stack files. */
  readonly options?: readonly string[];
  /** For an enum, its words. */
  readonly json?: JsonType | Readonly<Record<string, T>>;
  /** Adds an issue and returns undefined if the text is not a valid value. */
  fromFlag(read: FlagReader, flag: string, written: string): T | undefined;
  fromStack(written: Value): T | undefined;
  /** The inverse of `fromFlag`. */
  render(value: T): string;
};

/** An item and its place in the stack file. `at` is undefined if the file does not contain the item. */
export type Placed<Item> = { readonly item: Item; readonly at: Value | undefined };

/**
 * The type of a setting that is a list or a mapping. Each flag adds or removes items: `--env` of create and run,
 * `--env-add` and `--env-rm` of update.
 */
export type List<T, Item> = {
  readonly shape: "list";
  readonly placeholder: string;
  /** The placeholder of an item in the help text of `--…-rm`. */
  readonly key: string;
  readonly json?: JsonType;
  items(value: T): readonly Item[];
  /** The inverse of `items`. */
  of(items: readonly Item[]): T;
  /** If several settings share a flag: whether this value is for this one. */
  accepts?(written: string): boolean;
  /**
   * The items of one flag. A range of ports yields several.
   * @param existing the items of the spec, which may supply what the flag does not name
   */
  fromFlag(
    read: FlagReader,
    flag: string,
    written: string,
    context: FlagContext,
    existing?: readonly Item[],
  ): readonly Item[];
  /** Combines the existing items with those that flags add. */
  add(items: readonly Item[], added: readonly Item[], read: FlagReader, flag: string, context: FlagContext): Item[];
  /** Returns a function that selects the items to remove for a `--…-rm` flag. */
  removes(read: FlagReader, flag: string, written: string, context: FlagContext): (item: Item) => boolean;
  /** Also called if the key is missing, because that may have a meaning: such services are on the default network. */
  fromStack(written: Value | undefined, scope: StackScope): readonly Placed<Item>[];
  render(item: Item): string;
};

// biome-ignore lint/suspicious/noExplicitAny: the table holds types of all values
export type AnyType = Scalar<any> | List<any, any>;

/** The type of the field at a path, such as string for "task.container.dir". */
type FieldOf<Message, Path extends string> = Path extends `${infer Name}.${infer Rest}`
  ? Name extends keyof Message
    ? FieldOf<NonNullable<Message[Name]>, Rest>
    : never
  : Path extends keyof Message
    ? NonNullable<Message[Path]>
    : never;

export type Row<T> = {
  /** Short for the same flag in `service` and `run`. */
  readonly flag?: string;
  /** The flag of `service create` and `service update`, such as "-w, --workdir". */
  readonly service?: string;
  /**
   * The flag of `service update`, if `service create` and `run` have an argument instead. `argument` is its name in the
   * help.
   */
  readonly update?: string;
  readonly argument?: string;
  /** The setting of an existing service can't be changed, so `service update` has no flag for it. */
  readonly isFixed?: boolean;
  /** The flag of `run`. */
  readonly run?: string;
  /** The path of the key in a stack file, relative to the service. */
  readonly stack?: string;
  /** If several rows set the same field, only the first one has this. */
  readonly api?: ApiPaths;
  /** `service update` replaces the whole list. Such settings have no `--…-add` and `--…-rm` flags. */
  readonly isReplaced?: true;
  /**
   * Another list, such as the dropped capabilities for the added ones. An item that is there is removed from it instead
   * of being added here. Such settings have no `--…-rm` flag.
   */
  readonly opposite?: string;
  /** The name in `inspect --pretty` and in the reference. */
  readonly title: string;
  /** The description. For lists it describes one item: "an environment variable". */
  readonly text: string;
  /** The format of the value, or another explanation. */
  readonly hint?: string;
  /** The default, for help texts. */
  readonly preset?: string;
  /** The difference from Docker. */
  readonly docker?: string;
  /** A value for tests, in the format of flags. It differs from the default. */
  readonly example: string;
  /** Adds an issue if the value at `field` is invalid. Defaults and templates are already filled in. */
  readonly check?: (issues: Issues, field: string, value: T, spec: ServiceSpec) => void;
};

// biome-ignore lint/suspicious/noExplicitAny: the table holds rows of all values
export type Setting = Row<any> & { readonly field: string; readonly type: AnyType };

/** Creates a row of the table. The compiler checks that the field exists and that the type fits it. */
export const setting = <Path extends string, Item>(
  field: Path,
  type: Scalar<FieldOf<ServiceSpec, Path>> | List<FieldOf<ServiceSpec, Path>, Item>,
  row: Row<FieldOf<ServiceSpec, Path>>,
): Setting => ({ ...(row.flag && { service: row.flag, run: row.flag }), ...row, field, type });
