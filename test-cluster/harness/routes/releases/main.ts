// Both ends of the tests of canaries.
//   main.ts serve                    answers on port 8000 with $RELEASE. "closed" refuses connections, "hangs" is silent, and see FAILS_EVERY
//   main.ts send URL HOST RATE [N]   sends requests on new connections until SIGTERM, and prints how often it got each answer
// While the file /backend/broken exists, every release fails all requests.
import { existsSync } from "node:fs";
import { createServer, get } from "node:http";
import { text } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";

const [role, url = "", host = "", rate, total = "Infinity"] = process.argv.slice(2);
const MOST_OPEN = 32;
/** These releases fail each nth request. */
const FAILS_EVERY: Readonly<Record<string, number>> = { broken: 1, errors: 3, fifth: 5 };

const serve = (release: string): void => {
  let count = 0;
  const fails = (): boolean => existsSync("/backend/broken") || ++count % (FAILS_EVERY[release] ?? Infinity) === 0;
  createServer((_, response) => release === "hangs" || response.writeHead(fails() ? 500 : 200).end(release)).listen(
    8000,
    release === "closed" ? "127.0.0.1" : "::",
  );
  process.on("SIGTERM", () => process.exit(0));
};

const ask = (): Promise<string> =>
  new Promise<string>((resolve, reject) =>
    get(url, { headers: { host }, agent: false }, (response) =>
      text(response).then(
        (body) => resolve(response.statusCode === 200 ? body : `status ${response.statusCode}`),
        reject,
      ),
    ).on("error", reject),
  ).catch((error) => error.code);

const send = async (): Promise<void> => {
  const answers: Record<string, number> = {};
  const began = performance.now();
  let [sent, limit] = [0, Number(total)];
  process.on("SIGTERM", () => {
    limit = 0;
  });
  const work = async (): Promise<void> => {
    while (sent < limit) {
      await sleep(Math.max(0, began + (1_000 * sent++) / Number(rate) - performance.now()));
      const answer = await ask();
      answers[answer] = (answers[answer] ?? 0) + 1;
    }
  };
  await Promise.all(Array.from({ length: MOST_OPEN }, work));
  console.log(JSON.stringify(answers));
};

if (role === "serve") serve(process.env.RELEASE!);
else await send();
