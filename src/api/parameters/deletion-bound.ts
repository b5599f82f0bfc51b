/** Parses the `from` and `to` of a deletion, where misreading `now-6m` as minutes would destroy six months of spans. */
import { badRequest } from '../../common/errors.ts';
import { parseRetentionMs } from '../../config/flag-values.ts';
import { InvalidValue } from '../../config/settings.ts';
import { parseOptionalTime } from './time-range.ts';

/** Like `parseOptionalTime`, but the age in a relative time has the syntax of `--retention`. Throws `bad-request`. */
export function parseDeletionBound(name: string, value: unknown, nowMs: number): bigint | null {
  const [, age, rounding = ''] = (typeof value === 'string' && /^now-([^/]{1,64})(\/[mh])?$/.exec(value.trim())) || [];
  if (age === undefined) return parseOptionalTime(name, value, nowMs);
  const ageMs = parseRetentionMs(age);
  if (ageMs instanceof InvalidValue) throw badRequest(`the age ${JSON.stringify(age)} in "${name}" ${ageMs.reason}`);
  return ageMs < nowMs ? parseOptionalTime(name, `now${rounding}`, nowMs - ageMs) : 0n;
}
