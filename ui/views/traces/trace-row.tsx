/** A row of the trace list: start, root operation, duration, and a timeline of the services involved. */
import type { TraceOverview, RankedTrace } from '../../../src/common/api-types.ts';
import { getServiceColor } from '../../colors.ts';
import { pluralize, formatDuration, formatTime, toMs, type TimeZone } from '../../format.ts';
import { settings } from '../../settings.ts';
import { getRootDurationNs } from './trace-duration.ts';

/**
 * Props shared by trace rows and span rows. Preact skips rerendering a component that reads a signal unless its props
 * change, so these props must be stable between renders.
 */
export interface RowProps {
  /** Maps a duration to a fraction of the width. All rows share the scale, so that slow ones stand out. */
  readonly getBarWidth: (ns: number) => number;
  readonly isCurrent: boolean;
  readonly isMarked: boolean;
  /** The attributes to show as columns. */
  readonly columns?: readonly string[];
}

export interface TraceRowProps extends RowProps {
  readonly trace: TraceOverview & Pick<RankedTrace, 'columns' | 'turn' | 'archived'>;
  /** For example, `slower than 98% of 4,987 similar calls in that hour`. Absent unless the trace is unusually slow. */
  readonly latencyRank?: string | undefined;
}

export const getColumnStyle = (columns: readonly string[]): Readonly<Record<string, string>> => ({
  '--columns': columns.map(() => 'minmax(60px, 150px)').join(' '),
});

interface StartTimeProps {
  readonly startNs: string;
  readonly zone: TimeZone;
}

export function StartTime({ startNs, zone }: StartTimeProps) {
  const startMs = toMs(startNs);
  const isOld = Date.now() - startMs > 86_400_000;
  return (
    <time dateTime={new Date(startMs).toISOString()}>
      {formatTime(startMs, zone, { date: isOld, fraction: !isOld })}
    </time>
  );
}

interface ColumnCellsProps {
  readonly columns: readonly string[] | undefined;
  readonly values: RankedTrace['columns'];
}

export const ColumnCells = ({ columns = [], values }: ColumnCellsProps) => (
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

/** The column headers. An invisible copy of the first row's time keeps them aligned with the rows. */
export function ColumnHeaders({ columns, startNs }: { readonly columns: readonly string[]; readonly startNs: string }) {
  return (
    <div class="found names" style={getColumnStyle(columns)} aria-hidden="true">
      <span>
        <StartTime startNs={startNs} zone={settings.value.zone} />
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

export function TraceRow({ trace, getBarWidth, isCurrent, isMarked, latencyRank, columns }: TraceRowProps) {
  const { traceId, startNs, durationNs, root, spans: spanCount, errors: errorCount, services } = trace;
  const { zone } = settings.value;
  const totalNs = Math.max(1, Number(durationNs));
  return (
    <li class={isMarked ? 'marked' : ''} {...(isCurrent ? { 'aria-current': 'true' as const } : {})}>
      <a href={`/ui/trace/${traceId}`}>
        <StartTime startNs={startNs} zone={zone} />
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
          {latencyRank === undefined ? null : (
            <span class="quiet" title={latencyRank}>
              , {latencyRank}
            </span>
          )}
          {trace.archived === true ? <span class="quiet">, from the archive</span> : null}
        </span>
        <ColumnCells columns={columns} values={trace.columns} />
        <span class="number">{formatDuration(getRootDurationNs(trace))}</span>
        <span class="strip" aria-hidden="true" style={{ width: `${100 * getBarWidth(totalNs)}%` }}>
          {services.map(([name, serviceStartNs, serviceDurationNs]) => (
            <i
              key={name}
              title={`${name}: ${formatDuration(Number(serviceDurationNs))}`}
              style={{
                left: `${(100 * Number(BigInt(serviceStartNs) - BigInt(startNs))) / totalNs}%`,
                width: `${(100 * Number(serviceDurationNs)) / totalNs}%`,
                background: getServiceColor(name),
              }}
            />
          ))}
        </span>
        <span class="number quiet">{pluralize(spanCount, 'span')}</span>
        <span class="error">{errorCount === 0 ? '' : `✕ ${errorCount}`}</span>
        {isMarked ? <span class="spoken">marked</span> : null}
      </a>
    </li>
  );
}
