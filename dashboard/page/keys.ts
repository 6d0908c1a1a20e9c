// The keys of the whole page. They are listed in the palette.
import { clamp } from "../model/map-layout.ts";
import { focusMain } from "./focus.ts";
import { copyText } from "./footer.tsx";
import { isPaletteOpen } from "./palette.tsx";
import { followUrl, go, here, linkTo, route, VIEWS } from "./route.ts";

const all = <T extends HTMLElement | SVGElement>(selector: string): T[] => [...document.querySelectorAll<T>(selector)];

/** One step back: out of the input, the selection, and then the page of a single object. */
const back = (target: HTMLElement): void => {
  const { view, item, query } = route.value;
  if (target.matches("input, textarea, select")) focusMain();
  else if (query.pick || query.net || query.cell || query.find)
    go(here({ pick: undefined, net: undefined, cell: undefined, find: undefined }));
  else if (item !== undefined || query.until) go(linkTo(view));
};

const moveRow = (step: number): void => {
  const rows = all("main [data-row]");
  const at = rows.indexOf(document.activeElement as HTMLElement);
  const next = rows[at < 0 ? 0 : clamp(0, at + step, rows.length - 1)];
  next?.focus();
  next?.scrollIntoView({ block: "nearest" });
};

/** Moves through the matrix in four directions. */
const moveCell = (target: HTMLElement, key: string): void => {
  const cells = all(".matrix a.cell");
  const columns = Math.sqrt(cells.length);
  const steps: Readonly<Record<string, number>> = {
    ArrowLeft: -1,
    ArrowRight: 1,
    ArrowUp: -columns,
    ArrowDown: columns,
  };
  cells[cells.indexOf(target) + (steps[key] ?? 0)]?.focus();
};

const nextSwitch = (): void => {
  const links = all<HTMLAnchorElement>(".switch a");
  const at = links.findIndex((link) => link.getAttribute("aria-current") === "true");
  links[(at + 1) % links.length]?.click();
};

const ACTIONS: Readonly<Record<string, () => void>> = {
  "/": () => document.querySelector<HTMLInputElement>(".filter")?.focus(),
  "?": () => (isPaletteOpen.value = true),
  c: () => void copyText(document.querySelector<HTMLTextAreaElement>("footer textarea")?.value ?? ""),
  b: nextSwitch,
  j: () => moveRow(1),
  k: () => moveRow(-1),
  ArrowDown: () => moveRow(1),
  ArrowUp: () => moveRow(-1),
};

export const listenToKeys = (): void =>
  addEventListener("keydown", (event) => {
    followUrl();
    const { key } = event;
    const target = event.target as HTMLElement;
    if ((event.ctrlKey || event.metaKey) && key.toLowerCase() === "k") {
      event.preventDefault();
      isPaletteOpen.value = true;
      return;
    }
    if (event.ctrlKey || event.metaKey || event.altKey || isPaletteOpen.value) return;
    if (key === "Escape") return back(target);
    if (target.matches("input, textarea, select")) return;
    if (target.matches("a.cell") && key.startsWith("Arrow")) {
      event.preventDefault();
      return moveCell(target, key);
    }
    const view = VIEWS[key === "0" ? 9 : Number(key) - 1];
    const action = view === undefined ? ACTIONS[key.length === 1 ? key.toLowerCase() : key] : () => go(linkTo(view));
    if (action === undefined) return;
    event.preventDefault();
    action();
  });
