// Finds every object by its name, address, image or id.
import { signal } from "@preact/signals";
import { useEffect, useRef, useState } from "preact/hooks";
import { type Found, findable, search } from "../model/search.ts";
import { focusMain } from "./focus.ts";
import { go, TITLES, VIEWS } from "./route.ts";
import { cluster } from "./store.ts";

export const isPaletteOpen = signal(false);

const VIEW_ITEMS = VIEWS.map((view): Found => ({ kind: "view", name: TITLES[view], text: "", id: "", path: view }));

const KEYS = [
  ["1 – 9, 0", "views"],
  ["J K", "rows"],
  ["Enter", "open"],
  ["Esc", "back"],
  ["B", "switch"],
  ["/", "filter"],
  ["C", "copy command"],
] as const;

const STEPS: Readonly<Record<string, number>> = { ArrowDown: 1, ArrowUp: -1 };

const Search = () => {
  const [query, setQuery] = useState("");
  const [at, setAt] = useState(0);
  const input = useRef<HTMLInputElement>(null);
  useEffect(() => input.current?.focus(), []);
  const found = cluster.value ? search(findable(cluster.value, VIEW_ITEMS), query) : [];
  const current = Math.min(at, found.length - 1);
  const choose = (item: Found | undefined): void => {
    isPaletteOpen.value = false;
    if (item) go(`#/${item.path}`);
  };
  const onKeyDown = (event: KeyboardEvent): void => {
    const step = STEPS[event.key];
    if (step === undefined && event.key !== "Enter") return;
    event.preventDefault();
    if (step === undefined) choose(found[current]);
    else setAt(Math.max(0, Math.min(found.length - 1, current + step)));
  };
  return (
    <>
      <input
        ref={input}
        role="combobox"
        aria-expanded="true"
        aria-controls="found"
        aria-activedescendant={`found-${current}`}
        aria-label="Find"
        placeholder="Name, address, image or id"
        value={query}
        onInput={(event) => {
          setQuery(event.currentTarget.value);
          setAt(0);
        }}
        onKeyDown={onKeyDown}
      />
      <div class="found" role="listbox" id="found">
        {found.map((item, i) => (
          <button
            key={`${item.kind}${item.path}${item.name}${item.text}`}
            type="button"
            role="option"
            id={`found-${i}`}
            tabIndex={-1}
            aria-selected={i === current}
            onClick={() => choose(item)}
            onPointerMove={() => setAt(i)}
          >
            <span class="kind">{item.kind}</span>
            <b>{item.name}</b>
            <span class="extra small">{item.text}</span>
          </button>
        ))}
      </div>
      <p class="keys small">
        {KEYS.map(([key, what]) => (
          <span key={key}>
            <kbd>{key}</kbd> {what}
          </span>
        ))}
      </p>
    </>
  );
};

export const Palette = () => {
  const dialog = useRef<HTMLDialogElement>(null);
  const isOpen = isPaletteOpen.value;
  useEffect(() => {
    if (isOpen) dialog.current?.showModal();
    else if (dialog.current?.open) {
      dialog.current.close();
      focusMain();
    }
  }, [isOpen]);
  return (
    <dialog ref={dialog} aria-label="Find anything" onClose={() => (isPaletteOpen.value = false)}>
      {isOpen && <Search />}
    </dialog>
  );
};
