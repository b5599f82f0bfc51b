/**
 * Sends traces of a small shop to a node, to have something to look at in the UI: 20 a second until it is stopped, or
 * with `--large 100000` one trace with that many spans, whose id it prints.
 * `node test/tooling/send-sample.ts http://127.0.0.1:4318 --rate 20`
 */
import { parseArgs } from 'node:util';
import { sendLargeTrace, runSteadyLoad } from '../../cluster/sample/sample-load.ts';
import { createSampleShop } from '../../cluster/sample/sample-traces.ts';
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
    // A node that restarts misses some.
    onFailure: (why) => console.error(why),
  });
}
