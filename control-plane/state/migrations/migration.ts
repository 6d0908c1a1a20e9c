import type { TableName, Tables, Tx, WriteContext } from "#control-plane/state/types.ts";

/**
 * A step that brings the objects of one table into today's shape. See docs/design/migrations.md.
 *
 * `rewrite` is called once for each object of the table, and may read and write any table. All writes of one call are
 * committed together. It must write nothing for an object that has today's shape, because steps are repeated. And it must
 * write only what the previous release reads correctly, because a manager of that release may lead next.
 */
export type Migration<T extends TableName = TableName> = {
  /** For the log, such as "listed addresses". */
  readonly name: string;
  readonly table: T;
  rewrite(tx: Tx, object: Tables[T], ctx: WriteContext): void;
};
