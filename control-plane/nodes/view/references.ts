/** Counts references to objects, and finds out which objects have got their first reference or lost their last one. */
export class References {
  readonly #counts = new Map<string, number>();
  /** Whether the objects that were touched since the last `changes` had references then. */
  readonly #before = new Map<string, boolean>();

  has(id: string): boolean {
    return this.#counts.has(id);
  }

  ids(): Iterable<string> {
    return this.#counts.keys();
  }

  add(id: string): void {
    this.#change(id, 1);
  }

  remove(id: string): void {
    this.#change(id, -1);
  }

  #change(id: string, by: 1 | -1): void {
    const count = this.#counts.get(id) ?? 0;
    if (!this.#before.has(id)) this.#before.set(id, count > 0);
    if (count + by > 0) this.#counts.set(id, count + by);
    else this.#counts.delete(id);
  }

  /** Returns the changes since the last call. */
  changes(): { readonly added: string[]; readonly removed: string[] } {
    const touched = [...this.#before];
    this.#before.clear();
    return {
      added: touched.filter(([id, had]) => !had && this.has(id)).map(([id]) => id),
      removed: touched.filter(([id, had]) => had && !this.has(id)).map(([id]) => id),
    };
  }
}
