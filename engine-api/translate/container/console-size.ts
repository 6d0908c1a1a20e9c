import type { Fields } from "#engine-api/translate/fields.ts";
import type { ConsoleSize } from "#proto/gen/types.ts";

/** Reads the field `ConsoleSize`. Docker writes the size of a terminal as [height, width]. */
export const consoleSizeOf = (fields: Fields): ConsoleSize | undefined => {
  const [rows = 0, columns = 0] = fields.integers("ConsoleSize");
  return rows > 0 && columns > 0 ? { rows, columns } : undefined;
};
