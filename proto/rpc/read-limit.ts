// Limits the work of decoding for callers that are not trusted. A limit in bytes is not enough: a field can be as short as two
// bytes and still become an object, so a message of 2 MiB can block the event loop for half a second.
import { BinaryReader } from "@bufbuild/protobuf/wire";

/** The decoder keeps a copy of each field that it does not know, which takes as long as this many reads. */
const UNKNOWN_FIELD_READS = 4;

/** Counts the tags, lengths and small numbers that are read. A field takes about two reads. */
export class CountingReader extends BinaryReader {
  reads = 0;
  /** The positions of the fields that the decoder does not know. The generated code skips no others. */
  readonly skipped: number[] = [];

  /** @param mostReads decoding throws RangeError after that many */
  constructor(bytes: Uint8Array, mostReads = Number.POSITIVE_INFINITY) {
    super(bytes);
    // Not a method, so it can't be overridden.
    const { uint32 } = this;
    this.uint32 = () => {
      if (++this.reads > mostReads) throw new RangeError("it has too many fields");
      return uint32.call(this);
    };
  }

  override skip(...args: Parameters<BinaryReader["skip"]>): Uint8Array {
    this.reads += UNKNOWN_FIELD_READS;
    this.skipped.push(this.pos);
    return super.skip(...args);
  }
}

/** Calls `decode` with a reader for a message of one caller, possibly after a delay. */
export type ReadLimit = <T>(bytes: Uint8Array, decode: (reader: CountingReader) => T) => T | Promise<T>;

export const noReadLimit: ReadLimit = (bytes, decode) => decode(new CountingReader(bytes));
