// Remembers encoded answers from one zone, so that a repeated query is neither parsed nor resolved. Any change of the names on
// the zone's networks discards them before the next query.
import type { Zone } from "./zone.ts";

// Each container has its own answers, so the limits are small.
const MAX_ANSWERS = 32;
const MAX_QUERY_BYTES = 128;
const ID_BYTES = 2;

const keyOf = (query: Buffer, length: number): string => query.toString("latin1", ID_BYTES, length);

export class RecentAnswers {
  readonly #zone: Zone;
  readonly #answers = new Map<string, Buffer>();
  #version = 0;

  constructor(zone: Zone) {
    this.#zone = zone;
  }

  /** The answer to the first `length` bytes of `query`, with its id. It is valid until the next call. */
  find(query: Buffer, length: number): Buffer | undefined {
    if (length > MAX_QUERY_BYTES) return undefined;
    this.#discardOutdated();
    const answer = this.#answers.get(keyOf(query, length));
    answer?.writeUInt16BE(query.readUInt16BE(0));
    return answer;
  }

  store(query: Buffer, answer: Buffer): void {
    if (query.length > MAX_QUERY_BYTES) return;
    this.#discardOutdated();
    if (this.#answers.size >= MAX_ANSWERS) this.#answers.clear();
    // `answer` itself would keep a whole block of Node's buffer pool alive.
    this.#answers.set(keyOf(query, query.length), Buffer.alloc(answer.length, answer));
  }

  #discardOutdated(): void {
    // Versions only increase, so their sum changes with each of them.
    let version = 0;
    for (const { names } of this.#zone.networks) version += names.version;
    if (version !== this.#version) this.#answers.clear();
    this.#version = version;
  }
}
