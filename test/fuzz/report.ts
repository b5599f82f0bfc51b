/** Formats the summary of a fuzzing run, and saves findings to files. */
import { createHash } from 'node:crypto';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join, relative } from 'node:path';
import type { Campaign, ReproducibleFinding } from './campaign.ts';
import type { TargetName } from './target.ts';

const columns = ['target', 'inputs', 'per second', 'accepted', 'rejected', 'differences', 'findings'] as const;

/** Formats one row per target, each followed by the counts of its known differences. */
export function formatSummaryTable(runs: readonly { readonly campaign: Campaign; readonly seconds: number }[]): string {
  const rows = runs.map(({ campaign, seconds }) => {
    const { target, inputCount, outcomes, findings } = campaign;
    const count = (name: string): number => outcomes.get(name) ?? 0;
    const knownDifferences = listKnownDifferences(campaign);
    const differences = knownDifferences.reduce((sum, [, occurrences]) => sum + occurrences, 0);
    const numbers = [
      inputCount,
      inputCount / Math.max(seconds, 0.001),
      count('accepted'),
      count('rejected'),
      differences,
    ];
    return {
      cells: [target.name, ...numbers.map(formatCount), String(findings.length)],
      detailLines: knownDifferences.map(([name, occurrences]) => `    ${name}: ${formatCount(occurrences)}`),
    };
  });
  const widths = columns.map((title, column) =>
    Math.max(title.length, ...rows.map(({ cells }) => cells[column]?.length ?? 0)),
  );
  const formatRow = (cells: readonly string[]): string =>
    cells
      .map((cell, column) => (column === 0 ? cell.padEnd(widths[column] ?? 0) : cell.padStart(widths[column] ?? 0)))
      .join('  ');
  return [formatRow(columns), ...rows.flatMap(({ cells, detailLines }) => [formatRow(cells), ...detailLines])].join(
    '\n',
  );
}

/** Returns the outcomes that are neither agreement nor a finding, most frequent first. */
function listKnownDifferences({ outcomes }: Campaign): [string, number][] {
  const standardOutcomes = new Set(['accepted', 'rejected', 'finding']);
  return [...outcomes].filter(([name]) => !standardOutcomes.has(name)).sort(([, a], [, b]) => b - a);
}

/** Writes the finding to a file in `directory`, and returns a description that includes the replay command. */
export function saveFinding(
  directory: string,
  target: TargetName,
  { kind, detail, input, inputsBefore }: ReproducibleFinding,
): string {
  const hex = Buffer.from(input).toString('hex');
  const slug = kind.replaceAll(/[^a-z0-9]+/gi, '-').slice(0, 48);
  const name = `${target}-${slug}-${createHash('sha256').update(input).digest('hex').slice(0, 8)}.hex`;
  mkdirSync(directory, { recursive: true });
  const path = join(directory, name);
  writeFileSync(path, `# ${kind}\n${hex}\n`);
  const replay = `node test/fuzz/main.ts --target ${target} --replay ${relative(process.cwd(), path)}`;
  return `finding in ${target} after ${formatCount(inputsBefore)} inputs: ${kind}\n  ${detail}\n  ${hex || '(no bytes)'}\n  ${replay}`;
}

export function formatCount(value: number): string {
  return Math.round(value).toLocaleString('en-US');
}
