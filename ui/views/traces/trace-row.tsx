/** A row of the trace list: start, root operation, duration, and a timeline of the services involved. */
import type { TraceOverview, RankedTrace } from '../../../src/common/api-types.ts';
import { getServiceColor } from '../../colors.ts';
import { formatCount, formatDuration, formatTime, toMs, type TimeZone } from '../../format.ts';
import { Legend } from '../../shared/legend.tsx';
import { settings } from '../../settings.ts';
import { getRankedDurationNs, getRootDurationNs } from './trace-duration.ts';
import { getTraceLabel } from './trace-label.ts';
import { getServerTimeMs } from '../../server-clock.ts';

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
  /** Called before the row's link is followed. The ID of a trace's row is that of the trace. */
  readonly onOpen?: (rowId: string) => void;
}

export interface TraceRowProps extends RowProps {
  readonly trace: TraceOverview & Pick<RankedTrace, 'columns' | 'turn' | 'archived' | 'matching'>;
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
  const isOverDayOld = getServerTimeMs() - startMs > 86_400_000;
  return (
    <time class={isOverDayOld ? 'dated' : ''} dateTime={new Date(startMs).toISOString()}>
      {formatTime(startMs, zone, { date: isOverDayOld, fraction: !isOverDayOld })}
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

export const ServiceCell = ({ service }: { readonly service: string }) => (
  <span class="origin truncate">
    <i class="swatch" style={{ background: getServiceColor(service) }} />
    <bdi>{service || 'Unknown service'}</bdi>
  </span>
);

interface ColumnHeadersProps {
  /** The attribute columns. */
  readonly columns?: readonly string[];
  readonly isSpanList?: boolean;
}

/** The column headings of a list. Screen readers skip them, because each row is a link that describes itself. */
export function ColumnHeaders({ columns = [], isSpanList = false }: ColumnHeadersProps) {
  return (
    <div class="found-headings column-headings" style={getColumnStyle(columns)} aria-hidden="true">
      <span>Start time</span>
      <span>Service</span>
      <span>Operation</span>
      {columns.map((name) => (
        <bdi key={name} class="truncate" title={name}>
          {name}
        </bdi>
      ))}
      <span class="number">Duration</span>
      <span class="truncate" title="Bar lengths are on a logarithmic scale">
        {isSpanList ? 'Relative duration' : 'Timeline by service'}
      </span>
      {isSpanList ? null : <span class="number">Spans</span>}
      <span class="number">{isSpanList ? 'Status' : 'Errors'}</span>
    </div>
  );
}

const maxLegendServices = 12;

/** Names the colors in the timelines of `traces`. If there are too many services, it lists the most frequent. */
export function ServiceLegend({ traces }: { readonly traces: readonly TraceOverview[] }) {
  const occurrences = Map.groupBy(
    traces.flatMap(({ services }) => services),
    ([name]) => name,
  );
  const names = [...occurrences].sort(([, a], [, b]) => b.length - a.length).map(([name]) => name);
  const items = names
    .slice(0, maxLegendServices)
    .sort()
    .map((name) => ({ label: name || 'Unknown service', color: getServiceColor(name) }));
  if (items.length === 0) return null;
  return (
    <div class="service-legend">
      <Legend items={items} />
      {names.length > items.length ? <span class="quiet">+{formatCount(names.length - items.length)} more</span> : null}
    </div>
  );
}

export function TraceRow({ trace, getBarWidth, isCurrent, isMarked, latencyRank, columns, onOpen }: TraceRowProps) {
  const { traceId, startNs, durationNs, root, spans: spanCount, errors: errorCount, services } = trace;
  const { zone } = settings.value;
  const totalNs = Math.max(1, Number(durationNs));
  const label = getTraceLabel(trace);
  return (
    <li class={isMarked ? 'marked' : ''} aria-current={isCurrent || undefined}>
      <a href={`/ui/trace/${traceId}`} onClick={() => onOpen?.(traceId)}>
        <StartTime startNs={startNs} zone={zone} />
        {label === null ? (
          <span class="origin quiet truncate">{spanCount === 0 ? 'Log records only' : 'No root span'}</span>
        ) : (
          <ServiceCell service={label.service} />
        )}{' '}
        <span class="what truncate">
          <bdi>{label?.name ?? traceId.slice(0, 8)}</bdi>
          {root === null && label !== null ? <span class="badge">No root span</span> : null}
          {trace.archived === true ? <span class="badge">Archived</span> : null}
          {getRankedDurationNs(trace) === getRootDurationNs(trace) ? null : (
            <span class="badge">Longest match {formatDuration(getRankedDurationNs(trace))}</span>
          )}
          {trace.turn?.asked == null ? null : (
            <span class="quiet">
              {' '}
              “<bdi>{trace.turn.asked}</bdi>”
            </span>
          )}
          {latencyRank === undefined ? null : (
            <span class="quiet" title={latencyRank}>
              <span class="badge warn">Slow</span> {latencyRank}
            </span>
          )}
        </span>
        <ColumnCells columns={columns} values={trace.columns} />
        <span class="number duration">{formatDuration(getRootDurationNs(trace))}</span>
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
        <span class="number quiet span-count">
          {formatCount(spanCount)}
          <span class="spoken">{spanCount === 1 ? ' span' : ' spans'}</span>
        </span>
        <span class="number outcome">
          {errorCount === 0 ? null : (
            <span class="badge error">
              ✕ {formatCount(errorCount)}
              <span class="spoken">{errorCount === 1 ? ' error' : ' errors'}</span>
            </span>
          )}
        </span>
        {isMarked ? <span class="spoken">marked</span> : null}
      </a>
    </li>
  );
}
