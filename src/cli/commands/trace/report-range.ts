/** Declares and resolves `--from`, `--to` and `--range` in the user's time zone. The node needs no calendar for that. */
import { resolveNamedRange, rangeNames } from '../../../common/calendar.ts';
import { findTimeZoneProblem, getLocalTimeZone, isTimeZone } from '../../../common/time-zone.ts';
import { nsPerMs } from '../../../common/units.ts';
import type { ResolvedSettings } from '../../../config/command-flags.ts';
import { parseTime, createChoiceSetting } from '../../../config/flag-values.ts';
import { ConfigError, InvalidValue, defineSettings } from '../../../config/settings.ts';
import { searchRangeSettings } from './query-settings.ts';

/** Keeps the text, because its meaning depends on `--time-zone`. */
function checkTime(text: string): string | InvalidValue {
  const time = parseTime(text);
  return time instanceof InvalidValue ? time : text;
}

/** The time range of an aggregation or an export. */
export const reportRangeSettings = defineSettings({
  from: {
    ...searchRangeSettings.from,
    description:
      'Start of the time range: an age such as 1h, a date, `yesterday`, or a timestamp such as "2026-12-21 13:52".',
    parse: checkTime,
  },
  to: {
    ...searchRangeSettings.to,
    description: 'End of the time range, in the same format as --from. A span that starts at this time is excluded.',
    parse: checkTime,
  },
  range: {
    ...createChoiceSetting(
      rangeNames,
      '<none>',
      `A calendar range, instead of --from and --to: ${rangeNames.join(', ')}. Weeks start on Monday.`,
    ),
    placeholder: 'RANGE',
  },
  'time-zone': {
    kind: 'scalar',
    placeholder: 'ZONE',
    description: 'Time zone of dates, ranges, steps and the output, such as Europe/Berlin or UTC.',
    parse: (text) => {
      const problem = findTimeZoneProblem(text);
      return problem === null ? text : new InvalidValue(`${problem}. Use a name such as Europe/Berlin`);
    },
    default: '<the local zone>',
  },
});

export interface ReportRange {
  readonly timeZone: string;
  /** In a form that the HTTP API accepts. Null if the user has set no such bound. */
  readonly from: string | null;
  readonly to: string | null;
}

/** Throws ConfigError. */
export function resolveReportRange(settings: ResolvedSettings<typeof reportRangeSettings>): ReportRange {
  const { range, from, to } = settings;
  // `Intl` reports some zones under a former name, such as Asia/Calcutta.
  const variable = process.env['TZ'] ?? '';
  const timeZone =
    settings['time-zone'] ?? (variable.includes('/') && isTimeZone(variable) ? variable : getLocalTimeZone());
  // The flags have been validated.
  const resolve = (text: string | null): string | null => text && (parseTime(text, timeZone) as string);
  if (range === null) return { timeZone, from: resolve(from), to: resolve(to) };
  if (from !== null || to !== null)
    throw new ConfigError('--range cannot be combined with --from or --to: use one or the other');
  const { fromMs, toMs } = resolveNamedRange(range, timeZone, Date.now());
  return { timeZone, from: new Date(fromMs).toISOString(), to: new Date(toMs).toISOString() };
}

/** Converts a bound of a `ReportRange` to milliseconds since the Unix epoch. */
export const toBoundMs = (bound: string): number =>
  /^\d+$/.test(bound) ? Number(BigInt(bound) / nsPerMs) : Date.parse(bound);
