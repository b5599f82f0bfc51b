/** The `packs` section: disk space and ingest cost with packs, compared with a baseline without them. */
import { existsSync } from 'node:fs';
import { basename } from 'node:path';
import { currentProgramPath } from '../../src/cli/dev/local-process.ts';
import { exitWithUsageError, findProgram, logProgress } from '../harness/command-line.ts';
import type { RunOptions } from '../harness/phases.ts';
import { sumBy } from '../harness/statistics.ts';
import type { Testbed } from '../harness/testbed.ts';
import { loadSpans } from './dataset.ts';
import { type IngestRun, measureIngest, renderIngest } from './ingest.ts';
import { measureSizes, renderSizes, type SizeRow } from './size.ts';

export const packsParts = ['size', 'ingest'] as const;

export interface PacksSettings {
  readonly parts: readonly string[];
  /** Null for the project's generator. */
  readonly recording: string | null;
  /** The executable to compare with. It runs with packing off. */
  readonly baselineProgram: string;
}

export interface PacksResult {
  readonly dataset: string;
  readonly baseline: string;
  readonly bytesPerSpan: number;
  readonly sizes?: readonly SizeRow[] | undefined;
  readonly ingest?: readonly IngestRun[] | undefined;
}

/** Exits with a usage error if a flag is invalid. */
export function parsePacksFlags(flags: { parts: string; recording?: string; baseline?: string }): PacksSettings {
  const { recording = null, baseline } = flags;
  const parts = flags.parts.split(',');
  if (recording !== null && !existsSync(recording)) exitWithUsageError(`--recording: ${recording} does not exist.`);
  const baselineProgram = baseline === undefined ? currentProgramPath : findProgram(baseline);
  if (!existsSync(baselineProgram))
    exitWithUsageError(`--baseline must be a checkout or an unpacked release, but ${baselineProgram} does not exist.`);
  return { parts, recording, baselineProgram };
}

export async function measurePacks(
  testbed: Testbed,
  { parts, recording, baselineProgram }: PacksSettings,
  options: RunOptions & { readonly spans: number },
): Promise<PacksResult> {
  const dataset = loadSpans(recording, options.spans);
  // Each part is printed as soon as it finishes, so that a failure in a later part does not lose it.
  const runPart = async <Result>(
    part: (typeof packsParts)[number],
    measure: () => Promise<Result>,
    render: (result: Result) => string[],
  ): Promise<Result | undefined> => {
    if (!parts.includes(part)) return undefined;
    const result = await measure();
    logProgress(render(result).join('\n'));
    return result;
  };
  return {
    dataset: recording === null ? 'the generator' : basename(recording),
    baseline: baselineProgram === currentProgramPath ? 'this checkout with packing off' : baselineProgram,
    bytesPerSpan: sumBy(dataset, ({ bytes }) => bytes.length) / dataset.length,
    sizes: await runPart('size', () => measureSizes(testbed, dataset, baselineProgram), renderSizes),
    ingest: await runPart('ingest', () => measureIngest(testbed, baselineProgram, options), renderIngest),
  };
}

export const renderPacks = ({ dataset, baseline, sizes, ingest }: PacksResult): string[] => [
  `Packs, with spans from ${dataset}. The baseline is ${baseline}.`,
  ...(sizes === undefined ? [] : ['', ...renderSizes(sizes)]),
  ...(ingest === undefined ? [] : ['', ...renderIngest(ingest)]),
];
