/** `make soak`: runs a cluster with every feature enabled under kills and pauses. Exits with 1 if the run fails. */
import { randomInt } from 'node:crypto';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { exitWithUsageError, parsePositiveInteger } from '../../bench/harness/command-line.ts';
import { toError } from '../../src/common/errors.ts';
import { minuteMs } from '../../src/common/units.ts';
import { createTemporaryPackage } from '../model/programs.ts';
import { Deployment } from './deployment.ts';
import { runSoak } from './soak.ts';

/** The test certificates expire after a day. */
const maxMinutes = 23 * 60;

const { values } = parseArgs({
  options: {
    minutes: { type: 'string', default: '120' },
    seed: { type: 'string', default: String(randomInt(1, 100_000_000)) },
    plant: { type: 'string' },
    keep: { type: 'boolean', default: false },
  },
});
const minutes = parsePositiveInteger(values, 'minutes');
const seed = parsePositiveInteger(values, 'seed');
if (minutes > maxMinutes) exitWithUsageError(`--minutes must be at most ${maxMinutes}, got ${minutes}`);
/** `--plant` injects the loss of a span or log record, to check that the soak test detects it. */
const plantedLoss =
  values.plant === undefined || values.plant === 'spans' || values.plant === 'records'
    ? (values.plant ?? null)
    : exitWithUsageError(`--plant must be spans or records, got "${values.plant}"`);

const directory = mkdtempSync(join(tmpdir(), 'quorate-soak-'));

/** Exiting also kills the nodes and the NATS server, which preserves their data as it was at the failure. */
function fail(error: unknown): never {
  const { message, cause } = toError(error);
  console.error(`\nThe soak test failed: ${message}${cause === undefined ? '' : `: ${toError(cause).message}`}`);
  console.error(`The data, the log and the resource samples are in ${directory}`);
  const variables = Object.entries({
    MINUTES: minutes,
    SEED: seed,
    PLANT: plantedLoss,
    PROGRAM: process.env['PROGRAM'],
  })
    .filter(([, value]) => Boolean(value))
    .map(([name, value]) => `${name}=${value}`);
  console.error(`To repeat the run: make soak ${variables.join(' ')}`);
  process.exit(1);
}

for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(signal, () => fail(new Error(`received ${signal}`)));

try {
  const program = process.env['PROGRAM'] || createTemporaryPackage();
  const deployment = await Deployment.prepare({ directory, program, seed, onFailure: fail });
  console.log(
    `Running for ${minutes} min with seed ${seed} in ${directory}. The survivor is ${deployment.survivor.id}.`,
  );
  const failures = await runSoak(deployment, { seed, durationMs: minutes * minuteMs, plantedLoss }, fail);
  if (failures.length > 0) throw new Error(failures.join('; '));
  await deployment.nats.kill();
} catch (error) {
  fail(error);
}
if (!values.keep) rmSync(directory, { recursive: true });
console.log('\nThe soak test passed.');
process.exit(0);
