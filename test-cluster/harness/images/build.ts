// Builds the test images if they are not cached: `node test-cluster/harness/images/build.ts`.
import { ensureImages } from "./images.ts";

const started = performance.now();
const { images, built } = await ensureImages();
console.log(built ? `Built in ${((performance.now() - started) / 1000).toFixed(1)} s:` : "Cached:");
for (const image of images) console.log(`${image.name}\t${image.archive}`);
