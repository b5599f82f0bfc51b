/**
 * `make fuzz`: differential fuzzing. Feeds random and malformed messages to pairs of decoders that must agree. Runs for
 * FOR seconds in total (default 60), or for INPUTS inputs per target. SEED fixes the seed, and TARGET selects a single
 * target. Exits with 1 if there is a finding.
 */
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { Campaign } from './campaign.ts';
import { loadCorpus, readInput } from './corpus.ts';
import { formatCount, saveFinding, formatSummaryTable } from './report.ts';
import { targetNames, type Target, type TargetName } from './target.ts';

/** Targets are imported lazily, because some of them load slowly. */
const targets: Readonly<Record<TargetName, () => Promise<Target>>> = {
  wire: async () => (await import('./targets/wire.ts')).wireTarget,
  json: async () => (await import('./targets/json.ts')).jsonTarget,
  merge: async () => (await import('./targets/merge.ts')).mergeTarget,
  frames: async () => (await import('./targets/frames.ts')).framesTarget,
  logs: async () => (await import('./targets/logs.ts')).logsTarget,
};
/** Each target's share of the total time. The protobuf walker gets the most, because it parses untrusted input. */
const timeShares: Readonly<Record<TargetName, number>> = { wire: 0.4, json: 0.2, merge: 0.1, frames: 0.15, logs: 0.15 };
/** The number of inputs between checks of the clock. */
const batchSize = 500;

const { values } = parseArgs({
  options: {
    target: { type: 'string', default: 'all' },
    seed: { type: 'string' },
    inputs: { type: 'string' },
    seconds: { type: 'string' },
    replay: { type: 'string' },
    // Stop fuzzing a target after this number of distinct kinds of finding.
    kinds: { type: 'string', default: '8' },
    findings: { type: 'string', default: join(import.meta.dirname, 'findings') },
  },
});

function parsePositiveInteger(name: string, text: string): number {
  const value = Number(text);
  if (!Number.isSafeInteger(value) || value < 1) throw new Error(`--${name}: "${text}" is not a positive integer`);
  return value;
}

function selectTargets(): readonly TargetName[] {
  if (values.target === 'all') return targetNames;
  const selected = targetNames.filter((name) => name === values.target);
  if (selected.length === 0) throw new Error(`--target: choose one of ${targetNames.join(', ')} or all`);
  return selected;
}

interface Bounds {
  readonly inputs: number;
  readonly seconds: number;
}

function runCampaign(campaign: Campaign, { inputs, seconds }: Bounds): number {
  const startMs = performance.now();
  let lastProgressMs = startMs;
  for (;;) {
    const nowMs = performance.now();
    const isDone = campaign.isDone || campaign.inputCount >= inputs || nowMs - startMs >= seconds * 1_000;
    if (process.stderr.isTTY && (isDone || nowMs - lastProgressMs > 500)) {
      lastProgressMs = nowMs;
      const rate = formatCount(campaign.inputCount / ((nowMs - startMs) / 1_000));
      const progress = `${campaign.target.name}: ${formatCount(campaign.inputCount)} inputs, ${rate}/s, pool size ${campaign.poolSize}`;
      process.stderr.write(`\r\u001B[K${isDone ? '' : progress}`);
    }
    if (isDone) return (nowMs - startMs) / 1_000;
    campaign.run(Math.min(batchSize, inputs - campaign.inputCount));
  }
}

async function main(): Promise<void> {
  const names = selectTargets();
  const maxFindings = parsePositiveInteger('kinds', values.kinds);
  if (values.replay !== undefined) {
    const input = readInput(values.replay);
    const runs = [];
    for (const name of names) {
      const campaign = new Campaign(await targets[name](), { seed: 1, corpus: [], maxFindings });
      campaign.checkInput(input);
      runs.push({ campaign, seconds: 0 });
    }
    return printReport(runs);
  }
  const seed =
    values.seed === undefined ? Math.floor(Math.random() * 2 ** 31) : parsePositiveInteger('seed', values.seed);
  const inputs = values.inputs === undefined ? Infinity : parsePositiveInteger('inputs', values.inputs);
  const seconds =
    values.seconds === undefined
      ? values.inputs === undefined
        ? 60
        : Infinity
      : parsePositiveInteger('seconds', values.seconds);
  process.stdout.write(`seed ${seed}\n`);
  const totalShare = names.reduce((total, name) => total + timeShares[name], 0);
  const runs = [];
  for (const name of names) {
    const corpus = loadCorpus(name).map((file) => file.input);
    const campaign = new Campaign(await targets[name](), { seed, corpus, maxFindings });
    runs.push({
      campaign,
      seconds: runCampaign(campaign, { inputs, seconds: (seconds * timeShares[name]) / totalShare }),
    });
  }
  printReport(runs);
}

function printReport(runs: readonly { readonly campaign: Campaign; readonly seconds: number }[]): void {
  process.stdout.write(`${formatSummaryTable(runs)}\n`);
  for (const { campaign } of runs) {
    for (const finding of campaign.findings) {
      process.stdout.write(`\n${saveFinding(values.findings, campaign.target.name, finding)}\n`);
      process.exitCode = 1;
    }
  }
}

try {
  await main();
} catch (error) {
  process.stderr.write(`${error instanceof Error ? error.message : String(error)}\n`);
  process.exitCode = 1;
}
