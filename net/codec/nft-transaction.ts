// Encodes changes of an nftables table as one nfnetlink transaction: maps, their elements, and chains with a new
// rule. References: linux/netfilter/nf_tables.h, nfnetlink.h. Integers in nfnetlink attributes are big-endian.
import { attributeList, type MessageWriter, message, NESTED, NLM_F, nested, readString, readU32be } from "./nlmsg.ts";

const NFNL_MSG_BATCH_BEGIN = 16;
const NFNL_MSG_BATCH_END = 17;
export const NFNL_SUBSYS_NFTABLES = 10;
const type = (number: number): number => (NFNL_SUBSYS_NFTABLES << 8) | number;
const NFT_MSG = {
  addTable: type(0),
  getTable: type(1),
  delTable: type(2),
  addChain: type(3),
  delChain: type(5),
  getRule: type(7),
  addRule: type(6),
  delRule: type(8),
  addSet: type(9),
  getSet: type(10),
  delSet: type(11),
  addElement: type(12),
  getElement: type(13),
  delElement: type(14),
} as const;
const LIST = { TABLE: 1, SET: 2, ELEMENTS: 3 } as const;
const ELEM = { ITEM: 1, KEY: 1, DATA: 2 } as const;
const SET = { TABLE: 1, NAME: 2, ID: 10 } as const;
const SET_TYPE = { FLAGS: 3, KEY_TYPE: 4, KEY_LENGTH: 5, DATA_TYPE: 6, DATA_LENGTH: 7, USER_DATA: 13 } as const;
const DATA_VALUE = 1;
const DATA_VERDICT = 2;
const VERDICT = { CODE: 1, CHAIN: 2, GOTO: -4 } as const;
const TABLE_NAME = 1;
const CHAIN = { TABLE: 1, NAME: 3, HOOK: 4, TYPE: 7 } as const;
const HOOK = { NUMBER: 1, PRIORITY: 2, LINKS: 4, LINK_NAME: 1 } as const;
export const RULE = { TABLE: 1, CHAIN: 2, HANDLE: 3, EXPRESSIONS: 4, USER_DATA: 7 } as const;
export const EXPR = { ITEM: 1, NAME: 1, DATA: 2 } as const;
export const NFPROTO = { inet: 1, ip: 2, arp: 3, netdev: 5, bridge: 7, ip6: 10 } as const;
export type TableFamily = keyof typeof NFPROTO;
const BATCH_GENERATION = 1;
// A list of elements is a single attribute, which can have at most 64 KiB.
const ELEMENTS_PER_MESSAGE = 400;

/** An expression of a rule: its name, and a function that writes its attributes. */
export type NftExpression = { readonly name: string; readonly write: (w: MessageWriter) => void };
/** An element of a map or set. Elements of sets have no data, and those of verdict maps have a chain instead. */
export type NftElement = { readonly key: Uint8Array; readonly data?: Uint8Array; readonly goto?: string };
/** The attributes that describe the keys and values of a map. */
export type MapType = readonly (readonly [attribute: number, value: Uint8Array])[];

/** Where a base chain filters. Only the family netdev has `links`. */
type NftHook = { readonly number: number; readonly priority: number; readonly links?: readonly string[] };

/** To change the value of an element, delete its key and add it again in the same transaction. */
export type NftChange =
  | { readonly op: "add-table" | "del-table" }
  | { readonly op: "add-chain"; readonly chain: string; readonly hook?: NftHook }
  /** Deletes its rules too. */
  | { readonly op: "del-chain"; readonly chain: string }
  | { readonly op: "add-map"; readonly map: string; readonly type: MapType }
  | { readonly op: "del-map"; readonly map: string }
  | { readonly op: "add-rule"; readonly chain: string; readonly rule: readonly NftExpression[] }
  | { readonly op: "add-elements"; readonly map: string; readonly elements: readonly NftElement[] }
  | { readonly op: "del-elements"; readonly map: string; readonly keys: readonly Uint8Array[] }
  | { readonly op: "flush-elements"; readonly map: string }
  /** Replaces all rules of the chain by this one. */
  | { readonly op: "set-rule"; readonly chain: string; readonly rule: readonly NftExpression[] };

export const u32be = (value: number): Uint8Array =>
  Uint8Array.of(value >>> 24, (value >>> 16) & 0xff, (value >>> 8) & 0xff, value & 0xff);

/** Writes a value in the form that expressions and elements use. */
export const writeValue = (w: MessageWriter, attribute: number, value: Uint8Array): void =>
  void w.nest(attribute, () => w.attr(DATA_VALUE, value), NESTED);

const writeGoto = (w: MessageWriter, chain: string): void =>
  void w.nest(DATA_VERDICT, () => w.attr(VERDICT.CODE, u32be(VERDICT.GOTO)).attrString(VERDICT.CHAIN, chain), NESTED);

type TableName = { readonly family: TableFamily; readonly table: string };

const header = (w: MessageWriter, family: number, resource: number): MessageWriter =>
  w.u8(family).u8(0).u16be(resource);

const aboutElements = (w: MessageWriter, { family, table }: TableName, map: string): MessageWriter =>
  header(w, NFPROTO[family], 0).attrString(LIST.TABLE, table).attrString(LIST.SET, map);

export const elementsRequest = (table: TableName, map: string): Uint8Array =>
  message(NFT_MSG.getElement, NLM_F.REQUEST | NLM_F.DUMP, (w) => aboutElements(w, table, map));

/** Reads one message of the answer to `elementsRequest`. A catch-all element has an empty key. */
export const decodeElements = (payload: Uint8Array): NftElement[] =>
  attributeList(nested(payload.subarray(4), LIST.ELEMENTS) ?? new Uint8Array()).map(([, element]) => {
    const key = nested(element, ELEM.KEY, DATA_VALUE) ?? new Uint8Array();
    const data = nested(element, ELEM.DATA, DATA_VALUE);
    if (data !== undefined) return { key, data };
    const verdict = (attribute: number) => nested(element, ELEM.DATA, DATA_VERDICT, attribute);
    const isGoto = readU32be(verdict(VERDICT.CODE)) === VERDICT.GOTO >>> 0;
    return isGoto ? { key, goto: readString(verdict(VERDICT.CHAIN)) ?? "" } : { key };
  });

const elementMessages = (
  kind: number,
  flags: number,
  table: TableName,
  map: string,
  elements: readonly NftElement[],
): Uint8Array[] => {
  const messages: Uint8Array[] = [];
  for (let at = 0; at < elements.length; at += ELEMENTS_PER_MESSAGE) {
    const some = elements.slice(at, at + ELEMENTS_PER_MESSAGE);
    const list = (w: MessageWriter): void => {
      for (const { key, data, goto } of some) {
        const element = (): void => {
          writeValue(w, ELEM.KEY, key);
          if (data !== undefined) writeValue(w, ELEM.DATA, data);
          if (goto !== undefined) w.nest(ELEM.DATA, () => writeGoto(w, goto), NESTED);
        };
        w.nest(ELEM.ITEM, element, NESTED);
      }
    };
    messages.push(
      message(kind, NLM_F.REQUEST | flags, (w) => aboutElements(w, table, map).nest(LIST.ELEMENTS, list, NESTED)),
    );
  }
  return messages;
};

const inChain = (w: MessageWriter, { family, table }: TableName, chain: string): MessageWriter =>
  header(w, NFPROTO[family], 0).attrString(RULE.TABLE, table).attrString(RULE.CHAIN, chain);

const addRule = (table: TableName, chain: string, rule: readonly NftExpression[]): Uint8Array => {
  const expressions = (w: MessageWriter): void => {
    for (const { name, write } of rule)
      w.nest(EXPR.ITEM, () => w.attrString(EXPR.NAME, name).nest(EXPR.DATA, write, NESTED), NESTED);
  };
  return message(NFT_MSG.addRule, NLM_F.REQUEST | NLM_F.CREATE | NLM_F.APPEND, (w) =>
    inChain(w, table, chain).nest(RULE.EXPRESSIONS, expressions, NESTED),
  );
};

const aboutMap = (w: MessageWriter, { family, table }: TableName, map: string): MessageWriter =>
  header(w, NFPROTO[family], 0).attrString(SET.TABLE, table).attrString(SET.NAME, map);

const addMap = (table: TableName, map: string, mapType: MapType): Uint8Array =>
  message(NFT_MSG.addSet, NLM_F.REQUEST | NLM_F.CREATE, (w) => {
    // The kernel requires an id, although the rest of the transaction finds the map by its name.
    aboutMap(w, table, map).attr(SET.ID, u32be(0));
    for (const [attribute, value] of mapType) w.attr(attribute, value);
  });

export const mapRequest = (table: TableName, map: string): Uint8Array =>
  message(NFT_MSG.getSet, NLM_F.REQUEST | NLM_F.ACK, (w) => aboutMap(w, table, map));

/** Reads the answer to `mapRequest`. The result shares no memory with it. */
export const decodeMapType = (payload: Uint8Array): MapType =>
  attributeList(Uint8Array.from(payload.subarray(4))).filter(([attribute]) =>
    Object.values<number>(SET_TYPE).includes(attribute),
  );

const aboutChain = (w: MessageWriter, { family, table }: TableName, chain: string): MessageWriter =>
  header(w, NFPROTO[family], 0).attrString(CHAIN.TABLE, table).attrString(CHAIN.NAME, chain);

const chainMessage = (table: TableName, chain: string, hook: NftHook | undefined): Uint8Array =>
  message(NFT_MSG.addChain, NLM_F.REQUEST | NLM_F.CREATE, (w) => {
    aboutChain(w, table, chain);
    if (hook === undefined) return;
    const links = (): void => {
      for (const link of hook.links ?? []) w.attrString(HOOK.LINK_NAME, link);
    };
    const place = (): void => {
      w.attr(HOOK.NUMBER, u32be(hook.number)).attr(HOOK.PRIORITY, u32be(hook.priority));
      if (hook.links) w.nest(HOOK.LINKS, links, NESTED);
    };
    w.attrString(CHAIN.TYPE, "filter").nest(CHAIN.HOOK, place, NESTED);
  });

const tableMessage = (kind: number, { family, table }: TableName): Uint8Array =>
  message(kind, NLM_F.REQUEST, (w) => header(w, NFPROTO[family], 0).attrString(TABLE_NAME, table));

/** Asks for the tables of all families. */
export const tablesRequest = (): Uint8Array =>
  message(NFT_MSG.getTable, NLM_F.REQUEST | NLM_F.DUMP, (w) => header(w, 0, 0));

export const ruleRequest = (table: TableName, chain: string, handle: number): Uint8Array =>
  message(NFT_MSG.getRule, NLM_F.REQUEST | NLM_F.ACK, (w) =>
    inChain(w, table, chain).attr(RULE.HANDLE, Buffer.concat([u32be(0), u32be(handle)])),
  );

const encodeChange = (table: TableName, change: NftChange): Uint8Array[] => {
  switch (change.op) {
    case "add-table":
      return [tableMessage(NFT_MSG.addTable, table)];
    case "del-table":
      return [tableMessage(NFT_MSG.delTable, table)];
    case "add-chain":
      return [chainMessage(table, change.chain, change.hook)];
    case "del-chain":
      return [message(NFT_MSG.delChain, NLM_F.REQUEST, (w) => aboutChain(w, table, change.chain))];
    case "add-map":
      return [addMap(table, change.map, change.type)];
    case "del-map":
      return [message(NFT_MSG.delSet, NLM_F.REQUEST, (w) => aboutMap(w, table, change.map))];
    case "add-rule":
      return [addRule(table, change.chain, change.rule)];
    case "add-elements":
      return elementMessages(NFT_MSG.addElement, NLM_F.CREATE, table, change.map, change.elements);
    case "del-elements":
      return elementMessages(
        NFT_MSG.delElement,
        0,
        table,
        change.map,
        change.keys.map((key) => ({ key })),
      );
    case "flush-elements":
      return [message(NFT_MSG.delElement, NLM_F.REQUEST, (w) => aboutElements(w, table, change.map))];
    case "set-rule":
      return [
        message(NFT_MSG.delRule, NLM_F.REQUEST, (w) => inChain(w, table, change.chain)),
        addRule(table, change.chain, change.rule),
      ];
  }
};

const frame = (kind: number, generation?: number): Uint8Array =>
  message(kind, NLM_F.REQUEST, (w) => {
    header(w, 0, NFNL_SUBSYS_NFTABLES);
    if (generation !== undefined) w.attr(BATCH_GENERATION, u32be(generation));
  });

/** Encodes changes for `transaction`, which adds the messages that begin and end it. */
export const encodeChanges = (table: string, changes: readonly NftChange[], family: TableFamily = "inet"): Uint8Array =>
  Buffer.concat(changes.flatMap((change) => encodeChange({ family, table }, change)));

/**
 * One transaction as one datagram. The kernel applies all changes or none. With `generation` it applies them only if
 * the rulesets of the namespace still have that generation, and answers ERESTART otherwise.
 */
export const transaction = (changes: Uint8Array, generation?: number): Uint8Array =>
  Buffer.concat([frame(NFNL_MSG_BATCH_BEGIN, generation), changes, frame(NFNL_MSG_BATCH_END)]);
