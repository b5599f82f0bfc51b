/** `quorate deletions`: what was deleted by whom, and which disks still have it. */
import { deletionsSettings } from '../../../config/command-flags.ts';
import type { ArchivePurgeStatus, NodePurgeStatus, Deletion } from '../../../common/api-types.ts';
import { exportDeletions } from '../data/backup-deletions.ts';
import { defineCommand, CommandError } from '../../command.ts';
import { fetchJson } from '../../client/fetch-json.ts';
import { formatLocalTime, formatShortTime } from '../../output/local-time.ts';
import { formatTable } from '../../output/table.ts';
import { sanitize, formatJsonLine } from '../../output/terminal-text.ts';

/** What only people can do. */
const notReached =
  'Not reached: backups (run `quorate backup` again for each), older lines of --audit, and what NATS, webhooks and people have copied.';

export const counted = (number: number, noun: string): string =>
  `${number.toLocaleString('en-GB')} ${noun}${number === 1 ? '' : 's'}`;

/** `312 traces with 4,870 spans` */
export const tracesText = (traces: number, spans: number | null = null): string =>
  `${counted(traces, 'trace')}${spans === null ? '' : ` with ${counted(spans, 'span')}`}`;

export const deletions = defineCommand({
  command: 'deletions [number]',
  describe: 'Show what was deleted, and which disks still have it',
  args: { number: 'Shows one deletion' },
  settings: deletionsSettings,
  run: async ({ url, json, export: file }, argv) => {
    if (file !== null) {
      await exportDeletions(url, file);
      return;
    }
    const number = typeof argv['number'] === 'string' ? argv['number'] : null;
    if (number !== null && !/^[1-9]\d{0,14}$/.test(number))
      throw new CommandError(
        `${JSON.stringify(number)} is not the number of a deletion. \`quorate deletions\` lists them.`,
      );
    const path = `/api/v1/deletions${number === null ? '' : `/${number}`}`;
    const notFound = `There is no deletion ${number}. \`quorate deletions\` lists them.`;
    const answer = (await fetchJson(url, path, { notFound })) as Deletion | { readonly deletions: readonly Deletion[] };
    const text = 'deletions' in answer ? listText(answer.deletions) : deletionText(answer);
    process.stdout.write(json ? formatJsonLine(answer) : `${text}\n`);
  },
});

function listText(all: readonly Deletion[]): string {
  if (all.length === 0) return 'Nothing was deleted.';
  const hasCells = all.some(({ cell }) => cell !== undefined);
  const rows = all.map((one) => [
    ...(hasCells ? [sanitize(one.cell ?? '')] : []),
    String(one.deletion),
    formatLocalTime(one.atMs).slice(0, 16),
    String(one.traces),
    String(one.spans),
    sanitize(one.by ?? ''),
    sanitize(one.ticket ?? ''),
    leftText(one),
  ]);
  return formatTable(
    [...(hasCells ? ['CELL'] : []), 'NUMBER', 'TIME', 'TRACES', 'SPANS', 'BY', 'TICKET', 'STILL ON DISK'],
    rows,
  );
}

/** The places that still have the traces. */
function leftText({ nodes, archive }: Deletion): string {
  const left = nodes.filter(({ state }) => state !== 'clean').map(({ id }) => id);
  if (archive?.sinceMs === null) left.push('archive');
  return left.length === 0 ? 'nowhere' : left.join(', ');
}

function deletionText(deletion: Deletion): string {
  const { traces, spans, by, ticket, atMs, nodes, archive } = deletion;
  const who = `${by === null ? '' : ` by ${sanitize(by)}`} on ${formatLocalTime(atMs).slice(0, 16)}${ticket === null ? '' : ` (${sanitize(ticket)})`}`;
  const places = byState(nodes);
  if (archive !== null) places.push(['archive', archiveText(archive)]);
  const width = Math.max(0, ...places.map(([name]) => name.length));
  return [
    `${tracesText(traces, spans)}, deleted${who}. Nobody can read ${traces === 1 ? 'it' : 'them'} since then.`,
    ...places.map(([name, text]) => `${name.padEnd(width)}  ${text}`),
    notReached,
  ].join('\n');
}

const states = {
  clean: (since: string) => `clean${since}`,
  cleaning: () => 'still being cleaned',
  away: (since: string) => `down${since}: it still has them on its disk`,
} as const;

/** A line for all nodes of which the same is true. */
function byState(nodes: readonly NodePurgeStatus[]): [names: string, text: string][] {
  const names = new Map<string, string[]>();
  for (const { id, state, sinceMs } of nodes) {
    const text = states[state](sinceMs === null ? '' : ` since ${formatShortTime(sinceMs)}`);
    names.set(text, [...(names.get(text) ?? []), id]);
  }
  return [...names].map(([text, ids]) => [ids.join(', '), text]);
}

function archiveText({ files, left, sinceMs, failure }: ArchivePurgeStatus): string {
  const why = failure === null ? '' : `. The last try failed, and is repeated: ${sanitize(failure)}`;
  if (left > 0) return `${counted(left, 'file')} still to be written again${why}`;
  return sinceMs === null
    ? `still being cleaned${why}`
    : `${files === 0 ? '' : `${counted(files, 'file')}, `}clean since ${formatShortTime(sinceMs)}`;
}
