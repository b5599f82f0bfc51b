/**
 * Writes a pack and its original entries to fixtures/, for released-packs.test.ts.
 *
 *   node test/store/packs/make-fixture.ts 0.9.0
 */
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type EntryKind, entryKinds } from '../../../src/raft/types.ts';
import { encodeEntry } from '../../../src/store/log/entry.ts';
import { OtlpWorkload } from '../../support/otlp-workload.ts';
import { SeededRandom } from '../../support/seeded-random.ts';
import { allTraces, createRandomLog, LogBuilder, logStartMs, packEntries } from './pack-fixtures.ts';

const [release] = process.argv.slice(2);
if (release === undefined) throw new Error('usage: make-fixture.ts RELEASE');

const log = new LogBuilder();
log.entries.push(...createRandomLog(new SeededRandom(7), 30));
log.term = log.entries.at(-1)?.term ?? 1;
for (const kind of Object.keys(entryKinds) as EntryKind[]) if (kind !== 'block') log.append(kind, Buffer.from(kind));
const workload = new OtlpWorkload({ seed: 7, batches: 1, spansPerBatch: 512, startMs: logStartMs });
log.appendBlock([workload.body(0)]);
log.appendBlock([workload.body(2)], { provenance: { tenant: 'prod', writer: 'shop' } });
log.appendBlock([workload.body(1)]).purge(allTraces);

const entries = log.entries.slice(1);
const directory = join(import.meta.dirname, 'fixtures');
mkdirSync(directory, { recursive: true });
writeFileSync(join(directory, `${release}.pack`), packEntries(entries));
writeFileSync(join(directory, `${release}.entries`), Buffer.concat(entries.map(encodeEntry)));
