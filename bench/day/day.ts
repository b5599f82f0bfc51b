/**
 * The `day` section: loads a day of traffic into each store, and then measures and checks their answers to the same
 * questions, with a restart before each round.
 */
import { basename, join } from 'node:path';
import { hourMs } from '../../src/common/units.ts';
import { exitWithUsageError, logProgress } from '../harness/command-line.ts';
import { prepareLoadedStores, type StoreResult } from '../peers/loaded-stores.ts';
import type { PeersOptions, PeersSettings } from '../peers/peers.ts';
import { type Background, createBackground } from './background.ts';
import { planRound, type QuestionRole } from './cases.ts';
import { type DayRound, measureRound } from './day-rounds.ts';
import { DayTraffic, type DayTruth } from './traffic.ts';

export interface DaySettings extends Omit<PeersSettings, 'parts'> {
  readonly isMessy: boolean;
  /** Whether this checkout gets a new copy of the baseline's store, instead of loading its own. */
  readonly isBaselineCopied: boolean;
}

export interface DayResult {
  readonly dataset: string;
  readonly isMessy: boolean;
  readonly spans: number;
  readonly bytesPerSpan: number;
  readonly stores: readonly StoreResult[];
  readonly questions: readonly { readonly label: string; readonly role: QuestionRole }[];
  readonly rounds: readonly DayRound[];
}

/** The value in the Helm chart. */
export const dayColumnCache = '200MiB';

/** Increase this after changing the traffic or `DayTruth`, so that older stores are not reused. */
const trafficVersion = 3;

export async function measureDay(settings: DaySettings, options: PeersOptions): Promise<DayResult> {
  const { recording, programs, queryFilter, isMessy, isBaselineCopied } = settings;
  const { spans, temporaryDirectory, persistentDirectory = temporaryDirectory } = options;
  const dataset = recording === null ? 'generator' : basename(recording);
  const directoryName = `quorate-day-v${trafficVersion}-${dataset}-${spans}${isMessy ? '-messy' : ''}`;
  let background: Background | undefined;
  const { truth, otlpBytesPerSpan, stores, storeResults } = await prepareLoadedStores<DayTruth>({
    directory: join(persistentDirectory, directoryName),
    temporaryDirectory,
    programs,
    environment: { QUORATE_COLUMN_CACHE: dayColumnCache, ...(isMessy && { QUORATE_TENANT_HEADER: 'true' }) },
    isBaselineCopied,
    createTraffic(earlier) {
      background ??= createBackground(recording, spans);
      const { bytesPerSpan } = background;
      const toMs = earlier?.range.toMs ?? hourMs * Math.floor(Date.now() / hourMs);
      const traffic = new DayTraffic(background, { toMs, isMessy });
      return {
        exports: traffic.generateExports(),
        describe: () => ({ truth: traffic.computeTruth(), otlpBytesPerSpan: bytesPerSpan }),
      };
    },
  });

  const plan = planRound(truth, isMessy, queryFilter);
  if (plan.roles.size === 0) exitWithUsageError(`--queries: no question has "${queryFilter}" in its label.`);
  const rounds: DayRound[] = [];
  for (let round = 0; round < options.rounds; round += 1) {
    logProgress(`round ${round + 1} of ${options.rounds}`);
    rounds.push(await measureRound(stores, plan, round));
  }

  return {
    dataset,
    isMessy,
    spans: truth.spans,
    bytesPerSpan: otlpBytesPerSpan,
    stores: storeResults,
    questions: Array.from(plan.roles, ([label, role]) => ({ label, role })),
    rounds,
  };
}
