/** Selects the top groups of an aggregation without sorting all of them. Groups without a value come last. */
import { compareStrings } from '../../merge.ts';
import type { MeasureQuery } from '../measure-plan.ts';
import type { ExactNumber } from '../../accumulators/number-summary.ts';

export const defaultGroupLimit = 10;

export interface MeasureRequest extends MeasureQuery {
  /** The position of the measure that ranks the groups. Defaults to the first. */
  readonly sortPosition?: number;
  readonly order?: 'desc' | 'asc';
  readonly limit?: number;
  /** The zone that the response names. */
  readonly timeZone?: string | undefined;
  /** Whether large distinct counts are estimated, which needs little memory. */
  readonly isEstimate?: boolean;
  /**
   * With `groups`, the spans that lack the key are listed besides `limit` groups, the rows are those of
   * `buildCountRows`, and there are no partial results. It requires a single key, and the heat map of the duration.
   */
  readonly shape?: 'aggregate' | 'groups';
}

interface RankedGroup {
  readonly id: string;
  readonly value: ExactNumber | null;
}

const missingKeyId = JSON.stringify([null]);

export class GroupRanking {
  groupCount = 0;
  readonly limit: number;
  /** 1 for an ascending order, and -1 for a descending one. */
  readonly direction: number;
  readonly #listsMissingKey: boolean;
  #top: RankedGroup[] = [];
  /** No group that ranks below this one can be listed. */
  #cutoff: RankedGroup | undefined;

  constructor({ order = 'desc', limit = defaultGroupLimit, shape }: MeasureRequest) {
    this.#listsMissingKey = shape === 'groups';
    this.limit = this.#listsMissingKey ? limit + 1 : limit;
    this.direction = order === 'asc' ? 1 : -1;
  }

  /** Each group must be added only once. */
  add(group: RankedGroup): void {
    this.groupCount += 1;
    if (this.#cutoff !== undefined && this.#compare(group, this.#cutoff) > 0) return;
    if (this.#top.push(group) >= 2 * this.limit) this.#cutoff = this.#truncate().at(-1);
  }

  listTopIds(): string[] {
    const ids = this.#truncate().map(({ id }) => id);
    if (!this.#listsMissingKey) return ids;
    return [...ids.filter((id) => id !== missingKeyId).slice(0, this.limit - 1), missingKeyId];
  }

  #truncate(): RankedGroup[] {
    return (this.#top = this.#top.toSorted(this.#compare).slice(0, this.limit));
  }

  readonly #compare = (a: RankedGroup, b: RankedGroup): number =>
    compareValues(a.value, b.value, this.direction) || compareKeys(a.id, b.id);
}

/** Orders groups that tie by the values of their keys, with missing ones last. `selectTopRows` must do the same. */
function compareKeys(leftId: string, rightId: string): number {
  const rightKey = JSON.parse(rightId) as (string | null)[];
  for (const [position, left] of (JSON.parse(leftId) as (string | null)[]).entries()) {
    const right = rightKey[position] ?? null;
    if (left === right) continue;
    if (left === null || right === null) return left === null ? 1 : -1;
    return compareStrings(left, right);
  }
  return 0;
}

function compareValues(a: ExactNumber | null, b: ExactNumber | null, direction: number): number {
  if (a === null || b === null) return Number(a === null) - Number(b === null);
  return a < b ? -direction : a > b ? direction : 0;
}
