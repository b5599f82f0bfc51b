/** The last ten minutes: who led, who was away, and what happened, in words. */
import { formatDuration } from '../../format.ts';

/** See `GET /api/v1/cluster/history` in docs/http.md. */
export interface Past {
  readonly sinceMs: number;
  readonly toMs: number;
  readonly stepMs: number;
  readonly spans: readonly number[];
  readonly leaders: readonly LeaderRecord[];
  readonly changes: readonly Change[];
}

export interface LeaderRecord {
  readonly atMs: number;
  readonly term: number;
  readonly leader: string;
  readonly before: string | null;
  readonly gapMs: number | null;
  readonly why: 'asked' | 'stopping' | 'slow disk' | 'low space' | null;
}

export interface Change {
  readonly atMs: number;
  readonly about: 'connection' | 'member' | 'space' | 'clock' | 'mode';
  readonly node: string;
  readonly from: string | null;
  readonly to: string | null;
}

/** `1.9 ms`, `412 ms`, `1.24 s`: no more digits than people compare here. */
export const msText = (ms: number): string =>
  ms < 999.5 ? `${ms < 9.95 ? Number(ms.toFixed(1)) : Math.round(ms)} ms` : formatDuration(ms * 1e6);

export interface Stretch {
  readonly fromMs: number;
  readonly toMs: number;
}

/** When `node` led. `stalledMs`: the present leader has been silent for so long. */
export function ledBy(node: string, { leaders, toMs }: Past, stalledMs: number | null): Stretch[] {
  return leaders.flatMap(({ leader, atMs }, index) => {
    const next = leaders[index + 1];
    const endMs = next === undefined ? toMs - (stalledMs ?? 0) : next.atMs - (next.gapMs ?? 0);
    return leader === node ? [{ fromMs: atMs, toMs: Math.max(atMs, endMs) }] : [];
  });
}

/** When nobody led. A hand-over takes some milliseconds, too, but nothing was lost. */
export function gapsIn({ leaders, toMs }: Past, stalledMs: number | null): Stretch[] {
  const ended = leaders.flatMap(({ atMs, gapMs, why }) =>
    gapMs === null || why !== null ? [] : [{ fromMs: atMs - gapMs, toMs: atMs }],
  );
  return stalledMs === null ? ended : [...ended, { fromMs: toMs - stalledMs, toMs }];
}

/** When the node that tells this was connected to `node`. It is always connected to itself. */
export function presenceOf(node: string, { changes, sinceMs, toMs }: Past, isConnected: boolean): Stretch[] {
  const own = changes.filter((change) => change.about === 'connection' && change.node === node);
  const stretches: Stretch[] = [];
  let upSinceMs = own[0] === undefined ? (isConnected ? sinceMs : null) : own[0].from === 'up' ? sinceMs : null;
  for (const { atMs, to } of own) {
    if (upSinceMs !== null && to !== 'up') stretches.push({ fromMs: upSinceMs, toMs: atMs });
    upSinceMs = to === 'up' ? (upSinceMs ?? atMs) : null;
  }
  return upSinceMs === null ? stretches : [...stretches, { fromMs: upSinceMs, toMs }];
}

export interface Happening {
  readonly atMs: number;
  readonly text: string;
  readonly isGood: boolean;
}

const reasons = {
  asked: 'as it was asked to',
  stopping: 'before it stopped',
  'slow disk': 'because its disk is slow',
  'low space': 'because its disk is nearly full',
} as const;

/**
 * A node that went at most this long before the gap is the reason for the election. Nodes note several times a second who is
 * gone, so a quick election can come first.
 */
const soonMs = 1_000;

/** Newest first. `self`: the node that tells this. */
export function happenings({ leaders, changes }: Past, self: string, mode: 'cp' | 'ap'): Happening[] {
  const explained = new Set<Change>();
  const elections = leaders.flatMap(({ atMs, term, leader, before, gapMs, why }, index): Happening[] => {
    if (before === null || gapMs === null) return [];
    const took = msText(gapMs);
    const silence = mode === 'cp' ? `${took} without an acknowledgement` : `${took} in which nothing was copied`;
    if (before === leader) {
      const isSameTerm = leaders[index - 1]?.term === term;
      const text = isSameTerm ? `${self} had lost touch with ${leader}` : `${leader} was elected again`;
      return [{ atMs, isGood: false, text: `${text}. ${silence}.` }];
    }
    if (why !== null)
      return [{ atMs, isGood: true, text: `${before} handed over to ${leader}, ${reasons[why]}. ${silence}.` }];
    const loss = changes.findLast(
      (one) =>
        one.about === 'connection' &&
        one.node === before &&
        one.to === 'down' &&
        one.atMs <= atMs + soonMs &&
        one.atMs >= atMs - gapMs - soonMs,
    );
    if (loss !== undefined) explained.add(loss);
    const cause = loss === undefined ? `${before} no longer led` : `${before} was gone`;
    return [{ atMs, isGood: false, text: `${cause}, and ${leader} was elected. ${silence}.` }];
  });
  const others = changes
    .filter((change) => !explained.has(change))
    .map((change) => ({ ...wordsOf(change), atMs: change.atMs }));
  return [...elections, ...others].toSorted((left, right) => right.atMs - left.atMs);
}

function wordsOf({ about, node, from, to }: Change): Omit<Happening, 'atMs'> {
  switch (about) {
    case 'connection':
      return to === 'up' ? { text: `${node} is back.`, isGood: true } : { text: `${node} is gone.`, isGood: false };
    case 'member':
      if (to === null) return { text: `${node} was removed from the cluster.`, isGood: true };
      if (to === 'voter') return { text: `${node} has caught up, and votes now.`, isGood: true };
      return { text: from === null ? `${node} joins, and copies the log.` : `${node} votes no longer.`, isGood: true };
    case 'space':
      if (to === 'ample') return { text: `${node} has enough disk space again.`, isGood: true };
      return {
        text: `The disk of ${node} is ${to === 'low' ? 'nearly full, so it takes no exports' : 'full'}: free some space.`,
        isGood: false,
      };
    case 'clock':
      return to === 'right'
        ? { text: `The clock of ${node} is right again.`, isGood: true }
        : { text: to ?? '', isGood: false };
    case 'mode':
      return { text: `${node} acknowledges in mode ${to} now.`, isGood: true };
    default:
      return about satisfies never;
  }
}
