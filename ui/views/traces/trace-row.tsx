/** A trace in a list: when, what, how long, and which services took part at which time. */
import type { FoundTrace, RankedTrace } from '../../../src/common/http-answers.ts';
import { getServiceColor } from '../../colors.ts';
import { pluralize, formatDuration, formatTime, toMs, type TimeZone } from '../../format.ts';
import { settings } from '../../settings.ts';
import { tookNs } from './took.ts';

/** Of each row, whether it is a trace or a single span. A row that reads a signal is only drawn again if one of these changes. */
export interface RowProps {
  /** The width of a bar, as a share: one measure for all rows, so that slow ones stand out. */
  readonly widthOf: (ns: number) => number;
  readonly isCurrent: boolean;
  readonly isMarked: boolean;
  /** Attributes that the reader wants to see. */
  readonly columns?: readonly string[];
}

export interface TraceRowProps extends RowProps {
  readonly trace: FoundTrace & Pick<RankedTrace, 'columns' | 'turn' | 'archived'>;
  /** `slower than 98 % of 4,987 such calls in that hour`; absent: it is not slow for its kind. */
  readonly slowness?: string | undefined;
}

/** For the list that has these columns. */
export const columnStyle = (columns: readonly string[]): Readonly<Record<string, string>> => ({
  '--columns': columns.map(() => 'minmax(60px, 150px)').join(' '),
});

interface BeginTimeProps {
  readonly startNs: string;
  readonly zone: TimeZone;
}

export function BeginTime({ startNs, zone }: BeginTimeProps) {
  const startMs = toMs(startNs);
  const isOld = Date.now() - startMs > 86_400_000;
  return (
    <time dateTime={new Date(startMs).toISOString()}>
      {formatTime(startMs, zone, { date: isOld, fraction: !isOld })}
    </time>
  );
}

interface ColumnTextsProps {
  readonly columns: readonly string[] | undefined;
  readonly values: RankedTrace['columns'];
}

export const ColumnTexts = ({ columns = [], values }: ColumnTextsProps) => (
  <>
    {columns.map((name) => {
      const text = values?.[name]?.join(', ') ?? '';
      return (
        <span key={name} class="value" data-name={name} title={`${name}: ${text}`}>
          <bdi>{text}</bdi>
        </span>
      );
    })}
  </>
);

/** The names of the columns, above the rows. The time of the first row keeps the place of its column. */
export function ColumnNames({ columns, startNs }: { readonly columns: readonly string[]; readonly startNs: string }) {
  return (
    <div class="found names" style={columnStyle(columns)} aria-hidden="true">
      <span>
        <BeginTime startNs={startNs} zone={settings.value.zone} />
        <span />
        {columns.map((name) => (
          <bdi key={name} title={name}>
            {name}
          </bdi>
        ))}
      </span>
    </div>
  );
}

export function TraceRow({ trace, widthOf, isCurrent, isMarked, slowness, columns }: TraceRowProps) {
  const { traceId, startNs, durationNs, root, spans, errors, services } = trace;
  const { zone } = settings.value;
  const length = Math.max(1, Number(durationNs));
  return (
    <li class={isMarked ? 'marked' : ''} {...(isCurrent ? { 'aria-current': 'true' as const } : {})}>
      <a href={`/ui/trace/${traceId}`}>
        <BeginTime startNs={startNs} zone={zone} />
        <span class="what">
          <span class="quiet">
            <bdi>{root?.service || (root === null ? 'root is missing' : 'unknown service')}</bdi>
          </span>{' '}
          <bdi>{root?.name ?? traceId.slice(0, 8)}</bdi>
          {trace.turn?.asked == null ? null : (
            <span class="quiet">
              , asked: <bdi>{trace.turn.asked}</bdi>
            </span>
          )}
          {slowness === undefined ? null : (
            <span class="quiet" title={slowness}>
              , {slowness}
            </span>
          )}
          {trace.archived === true ? <span class="quiet">, from the archive</span> : null}
        </span>
        <ColumnTexts columns={columns} values={trace.columns} />
        <span class="number">{formatDuration(tookNs(trace))}</span>
        <span class="strip" aria-hidden="true" style={{ width: `${100 * widthOf(length)}%` }}>
          {services.map(([name, from, took]) => (
            <i
              key={name}
              title={`${name}: ${formatDuration(Number(took))}`}
              style={{
                left: `${(100 * Number(BigInt(from) - BigInt(startNs))) / length}%`,
                width: `${(100 * Number(took)) / length}%`,
                background: getServiceColor(name),
              }}
            />
          ))}
        </span>
        <span class="number quiet">{pluralize(spans, 'span')}</span>
        <span class="error">{errors === 0 ? '' : `✕ ${errors}`}</span>
        {isMarked ? <span class="spoken">marked</span> : null}
      </a>
    </li>
  );
}
