// Runs the bundled page with a given state, in a JavaScript context of its own.
import { join } from "node:path";
import { createContext, runInContext } from "node:vm";
import { build } from "esbuild";
import { DOMParser, Element } from "linkedom";
import type { Changes, Message } from "#diagnosis/records/changes.ts";

/** The same settings as in scripts/build.ts. Stack traces are only readable without `minify`. */
export const bundlePage = async (minify: boolean): Promise<string> => {
  const { outputFiles } = await build({
    entryPoints: [join(import.meta.dirname, "../page/page.tsx")],
    bundle: true,
    write: false,
    format: "iife",
    minify,
    charset: "utf8",
    jsx: "automatic",
    jsxImportSource: "preact",
    logLevel: "warning",
  });
  return outputFiles[0]!.text;
};
let bundled: Promise<string> | undefined;

const EMPTY: Readonly<Record<string, object>> = {
  logs: { lines: [], found: 0, searched: 0, warnings: [] },
  requests: { routes: [], warnings: [] },
  releases: [{ id: "2", status: "failed", at: 0, user: "ci", changes: "web: image", message: "Fix <b>the</b> cart" }],
  inventory: { items: [], warnings: [] },
};

const ignore = (): void => {};

/**
 * Resolves with the body of the page after it has received the state.
 * @param link the part of the URL after "#"
 * @param now ms, clock of the server
 * @param answer what the server answers to all other requests, instead of empty lists
 */
export const renderPage = async (
  changes: Changes,
  link: string,
  now = Date.now(),
  answer?: object,
): Promise<{ readonly textContent: string }> => {
  bundled ??= bundlePage(false);
  const code = await bundled;
  const message: Message = { now, isComplete: true, changes };
  const stream = new ReadableStream({
    start: (controller) =>
      controller.enqueue(new TextEncoder().encode(`id: test.1\ndata: ${JSON.stringify(message)}\n\n`)),
  });
  const document = new DOMParser().parseFromString("<html><body></body></html>", "text/html");
  // linkedom has no layout and no dialogs. These are tested in Chromium (test-cluster/e2e/observing/events.test.ts).
  Object.assign(Element.prototype, { clientWidth: 1_000, clientHeight: 700, scrollTo: ignore, close: ignore });
  const rendered = Promise.withResolvers<void>();
  let waiting = 0;
  /** Preact draws in timers, so that is where its errors are thrown. */
  const later = (run: () => void, ms = 0): number => {
    waiting++;
    setTimeout(() => {
      try {
        run();
      } catch (error) {
        rendered.reject(error);
      }
      const text = document.body.textContent;
      if (--waiting === 0 && !text.includes("Reading the cluster")) rendered.resolve();
    }, ms);
    return 0;
  };
  const context = createContext({
    ...{ document, AbortController, Headers, TextDecoderStream, URLSearchParams, queueMicrotask },
    ...{ addEventListener: ignore, clearTimeout: ignore, clearInterval: ignore, cancelAnimationFrame: ignore },
    ...{ setTimeout: later, setInterval: ignore, requestAnimationFrame: later },
    reportError: rendered.reject,
    location: { hash: `#${link}` },
    localStorage: { getItem: () => null },
    fetch: async (path: string) =>
      path === "stream" ? new Response(stream) : Response.json(answer ?? EMPTY[path.split("?")[0]!] ?? []),
    ResizeObserver: class {
      observe = ignore;
      disconnect = ignore;
    },
  });
  runInContext(code, context);
  await rendered.promise;
  return document.body;
};
