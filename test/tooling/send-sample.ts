/**
 * Sends traces of the sample shop to a node, to populate the UI. By default it sends 20 per second until stopped. With
 * `--large 100000`, it sends one trace with that many spans and prints its ID.
 *
 *   node test/tooling/send-sample.ts http://127.0.0.1:4318 --rate 20
 */
import { parseArgs } from 'node:util';
import { sendLargeTrace, runSteadyLoad } from '../../src/cli/dev/sample/sample-load.ts';
import { createSampleShop } from '../../src/cli/dev/sample/sample-traces.ts';
import { SeededRandom } from '../support/seeded-random.ts';

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: { rate: { type: 'string', default: '20' }, large: { type: 'string' }, seed: { type: 'string' } },
});
const url = positionals[0] ?? 'http://127.0.0.1:4318';
const random = new SeededRandom(Number(values.seed ?? Date.now() % 1_000_000));
const shop = createSampleShop(random);

if (values.large !== undefined) {
  console.log(await sendLargeTrace(url, shop, Number(values.large)));
} else {
  await runSteadyLoad(shop, random, {
    urls: [url],
    tracesPerSecond: Number(values.rate),
    // Exports fail while a node restarts, so report the error and continue.
    onFailure: (reason) => console.error(reason),
  });
}
