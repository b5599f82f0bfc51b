/**
 * Runs one sequence of the model-based system test. The seed determines the configuration and the operations, but not
 * the timing of the processes, so a failure that depends on a race may need several replays.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { inspect } from 'node:util';
import type { Deletion } from '../../src/common/api-types.ts';
import { SeededRandom } from '../support/seeded-random.ts';
import { compareAlerts } from './alerts.ts';
import { checkDirectory, compareReads } from './checks.ts';
import { drawConfiguration } from './configurations.ts';
import { type Context, formatResponse, Violation, waitUntil } from './context.ts';
import { Deployment, type Programs } from './deployment.ts';
import { Model } from './model.ts';
import { type Operation, operations } from './operations.ts';
import { repairFile, restartNode } from './operations/faults.ts';
import { checkPacking } from './operations/packs.ts';
import { waitForArchivingAndExpiry, skipTime } from './operations/traces.ts';
import { pickWeighted } from './weighted.ts';

export interface SequenceOptions {
  readonly programs: Programs;
  /** The names of operations that are never drawn. */
  readonly excludedOperations?: readonly string[];
  /** Receives the configuration, and then the description of each completed step. */
  readonly onStep?: (description: string) => void;
}

export interface SequenceResult {
  /** The configuration, as `dimension=option`. */
  readonly labels: readonly string[];
  /** The names of the operations that completed. */
  readonly completed: readonly string[];
  readonly coverageMarks: ReadonlySet<string>;
  /** A report that includes the replay command, or null if the sequence passed. */
  readonly failure: string | null;
}

const stepsPerSequence = 16;

/**
 * Clears all faults, waits until every deletion is reported as purged, and checks that no file contains deleted or
 * redacted data.
 */
async function finish(context: Context): Promise<void> {
  const { configuration, deployment } = context;
  await restartNode(context);
  await repairFile(context);
  await checkPacking(context);
  await skipTime(context, 3);
  await waitForArchivingAndExpiry(context);
  for (const tenant of configuration.tenants)
    await waitUntil(context, async () => {
      const response = await deployment.request('/api/v1/deletions', { tenant });
      if (response.status !== 200) return `listing the deletions fails with ${formatResponse(response)}`;
      // A node is `clean` once it has purged the traces. `sinceMs` is null until the archive has been purged.
      const unfinished = (JSON.parse(response.text) as { deletions: Deletion[] }).deletions.find(
        ({ nodes, archive }) => nodes.some(({ state }) => state !== 'clean') || archive?.sinceMs === null,
      );
      return unfinished === undefined ? null : `a deletion is unfinished: ${JSON.stringify(unfinished)}`;
    });
  await deployment.stop();
  for (const { archive, nodes } of deployment.cells)
    for (const directory of [archive.path, ...nodes.map(({ data }) => data)]) await checkDirectory(context, directory);
}

function drawOperation(context: Context, excludedOperations: readonly string[]): [string, Operation] {
  if (context.model.spans.length === 0) return ['export', operations.export];
  const table = Object.fromEntries(
    Object.entries<Operation>(operations).filter(([name]) => !excludedOperations.includes(name)),
  );
  return pickWeighted(context.random, table, ({ weight, requires = [] }) =>
    requires.every((predicate) => predicate(context)) ? weight : 0,
  );
}

/** Resolves with a failure report instead of rejecting. The directory of a failed sequence is kept. */
export async function runSequence(
  seed: number,
  { programs, excludedOperations = [], onStep }: SequenceOptions,
): Promise<SequenceResult> {
  const random = new SeededRandom(seed);
  const { configuration, labels } = drawConfiguration(random, new SeededRandom(~seed));
  const directory = mkdtempSync(join(tmpdir(), `quorate-model-${seed}-`));
  const deployment = new Deployment(directory, configuration, programs);
  const steps: string[][] = [];
  const completed: string[] = [];
  const coverageMarks = new Set<string>();
  const context: Context = {
    configuration,
    deployment,
    model: new Model(configuration),
    random,
    corruption: null,
    backup: null,
    backedUpSpans: new Set(),
    hasRotatedKey: false,
    describe: (detail) => void steps.at(-1)?.push(detail),
    cover: (mark) => void coverageMarks.add(mark),
  };
  const startStep = (name: string): void => {
    steps.push([`${String(steps.length + 1).padStart(4)}.`, name]);
    deployment.log(`step ${steps.length}: ${name}`);
  };

  try {
    onStep?.(labels.join(' '));
    await deployment.start();
    while (steps.length < stepsPerSequence) {
      context.random = new SeededRandom(random.uint32());
      const [name, { run }] = drawOperation(context, excludedOperations);
      startStep(name);
      await run(context);
      // The result must also be visible on a node other than the one that received the request.
      deployment.rotate();
      await waitUntil(context, () => compareReads(context));
      await waitUntil(context, () => compareAlerts(context));
      completed.push(name);
      onStep?.(steps.at(-1)?.join(' ') ?? '');
    }
    startStep('finish');
    await finish(context);
  } catch (error) {
    await deployment.stop();
    const variables = Object.entries({
      SEED: String(seed),
      WITHOUT: excludedOperations.join(),
      PROGRAM: process.env['PROGRAM'],
    });
    const report = [
      `seed ${seed} failed: ${error instanceof Violation ? error.message : inspect(error)}`,
      `configuration: ${labels.join(' ')}`,
      ...steps.map((words) => words.join(' ')),
      `log and data: ${directory}`,
      `replay: make model ${variables.flatMap(([name, value]) => (value ? [`${name}=${value}`] : [])).join(' ')}`,
    ];
    return { labels, completed, coverageMarks, failure: report.join('\n') };
  }
  rmSync(directory, { recursive: true });
  return { labels, completed, coverageMarks, failure: null };
}
