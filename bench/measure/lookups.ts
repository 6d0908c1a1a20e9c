// Looks up a name 100 times a second until its input ends, and then prints the milliseconds of each lookup as JSON. Run it in the
// network of a container. A lookup that fails ends it with an error.
import { Resolver } from "node:dns/promises";
import { setTimeout as sleep } from "node:timers/promises";

const resolver = new Resolver({ tries: 1, timeout: 5_000 });
resolver.setServers(["127.0.0.11"]);

const timeLookup = async (): Promise<number> => {
  const began = performance.now();
  await resolver.resolve4(process.argv[2]!);
  return performance.now() - began;
};

const lookups: Promise<number>[] = [];
// They don't wait for each other, or a long pause of the server would count only once.
for (process.stdin.resume(); !process.stdin.readableEnded; await sleep(10)) lookups.push(timeLookup());
console.log(JSON.stringify(await Promise.all(lookups)));
