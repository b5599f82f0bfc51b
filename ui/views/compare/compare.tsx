/** Compares two traces: the difference in duration, and the calls that account for it. */
import './compare.css';
import { type ComponentChildren, Fragment } from 'preact';
import { useEffect, useMemo, useRef, useState } from 'preact/hooks';
import { replaceParameters, navigate, currentLocation, type ViewProps } from '../../router.ts';
import { getServiceColor } from '../../colors.ts';
import { formatCount, formatDuration, formatTime, pluralize } from '../../format.ts';
import { useRowShortcuts } from '../../shortcuts.ts';
import { ErrorMessage } from '../../shared/error-message.tsx';
import { CopyButton } from '../../shared/copy-button.tsx';
import { Card, PageHeader } from '../../shared/layout.tsx';
import { settings } from '../../settings.ts';
import type { AnalyzedTrace } from '../../trace/worker-protocol.ts';
import { getSpanName, getServiceName } from '../../trace/trace.ts';
import { useTrace } from '../../trace/use-trace.ts';
import { isRootMissing, getTraceDurationNs, summarizeCompleteness } from '../../trace/trace-summary.ts';
import { computeBreakdown, type BreakdownLine, countSignificantLines } from './latency-breakdown.ts';
import { CallContextPanel } from './call-context-panel.tsx';
import { DifferenceExplanation } from './difference-explanation.tsx';
import { describeDifference, describeFailures, formatDelta } from './comparison-summary.ts';
import { nsPerMs } from '../../../src/common/units.ts';

export function CompareView({ path }: ViewProps) {
  const ids = [path['a'] ?? '', path['b'] ?? ''] as const;
  const [a, b] = [useTrace(ids[0]), useTrace(ids[1])];
  const error = a.error ?? b.error;
  if (error !== null)
    return (
      <div class="page">
        <ErrorMessage error={error} retry={() => location.reload()} />
      </div>
    );
  if (a.loaded === null || b.loaded === null || a.reader === null || b.reader === null)
    return (
      <div class="page">
        <p class="quiet appears">Loading traces…</p>
      </div>
    );
  const emptyIndex = [a.loaded, b.loaded].findIndex(({ trace }) => trace.spanCount === 0);
  if (emptyIndex !== -1)
    return (
      <div class="page">
        <PageHeader
          breadcrumb={<a href={`/ui/trace/${ids[0]}`}>← Back to trace A</a>}
          title={`Trace ${emptyIndex === 0 ? 'A' : 'B'} has no spans to compare.`}
        />
      </div>
    );
  return (
    <Comparison ids={ids} a={a.loaded} b={b.loaded}>
      <DifferenceExplanation
        ids={ids}
        a={{ loaded: a.loaded, reader: a.reader }}
        b={{ loaded: b.loaded, reader: b.reader }}
      />
    </Comparison>
  );
}

interface ComparisonProps {
  readonly ids: readonly [a: string, b: string];
  readonly a: AnalyzedTrace;
  readonly b: AnalyzedTrace;
  /** The explanation of the difference. */
  readonly children: ComponentChildren;
}

/** The table is paginated, because large traces can differ in thousands of calls. */
const linesPerPage = 100;

function Comparison({ ids, a, b, children }: ComparisonProps) {
  const lines = useMemo(() => computeBreakdown(a, b), [a, b]);
  const { like: medianSampleSize = null, line: lineParameter = null } = currentLocation.value.parameters;
  const expandedLine = lineParameter === null ? null : (lines[Number(lineParameter)] ?? null);
  const [selectedRow, setSelectedRow] = useState(expandedLine === null ? 0 : Number(lineParameter));
  const [visibleCount, setVisibleCount] = useState(() =>
    Math.max(countSignificantLines(lines), expandedLine === null ? 0 : Number(lineParameter) + 1),
  );
  const lineCount = Math.min(visibleCount, lines.length);
  const hiddenLines = lines.slice(lineCount);
  const lastRow = lineCount - (hiddenLines.length === 0 ? 1 : 0);
  const tableBodyRef = useRef<HTMLTableSectionElement>(null);
  const expandLine = (row: number): void => replaceParameters({ line: String(row) });
  const select = (row: number): void => {
    const clampedRow = Math.min(Math.max(row, 0), lastRow);
    setSelectedRow(clampedRow);
    if (expandedLine !== null && clampedRow < lineCount) expandLine(clampedRow);
  };
  const activateRow = (row: number): void => {
    setSelectedRow(row);
    if (row === lineCount) setVisibleCount(lineCount + linesPerPage);
    else if (expandedLine === lines[row]) replaceParameters({ line: null });
    else expandLine(row);
  };
  useEffect(() => {
    const currentRow = tableBodyRef.current?.querySelector('[aria-current]');
    if (expandedLine !== null) currentRow?.nextElementSibling?.scrollIntoView({ block: 'nearest' });
    currentRow?.scrollIntoView({ block: 'nearest' });
  }, [selectedRow, expandedLine]);
  useRowShortcuts(selectedRow, select, {
    open: () => activateRow(selectedRow),
    back: () => (expandedLine === null ? navigate(`/ui/trace/${ids[0]}`) : replaceParameters({ line: null })),
  });
  const maxDeltaNs = Math.max(1, Math.abs(lines[0]?.deltaNs ?? 0));
  const getRowProps = (index: number) => ({
    onClick: () => activateRow(index),
    'aria-current': index === selectedRow || undefined,
  });
  const hiddenDeltaNs = hiddenLines.reduce((sum, { deltaNs }) => sum + deltaNs, 0);
  return (
    <div class="page compare">
      <PageHeader
        breadcrumb={<a href={`/ui/trace/${ids[0]}`}>← Back to trace A</a>}
        title={
          describeFailures(a, b) + describeDifference(a, b, medianSampleSize === null ? null : Number(medianSampleSize))
        }
      />
      <div class="card-grid">
        <TraceCard letter="A" id={ids[0]} side={a} />
        <TraceCard letter="B" id={ids[1]} side={b} />
      </div>
      {children}
      <Card title="Self time on the critical path" isFlush>
        <table class="table breakdown">
          <thead>
            <tr>
              <th class="number">A − B</th>
              <th>Operation</th>
              <th class="number">Time in A</th>
              <th class="number">Time in B</th>
              <th class="number">Calls in A</th>
              <th class="number">Calls in B</th>
              <th class="difference">◂ Faster in A · Slower in A ▸</th>
            </tr>
          </thead>
          <tbody ref={tableBodyRef}>
            {lines.slice(0, lineCount).map((line, index) => (
              <Fragment key={index}>
                <BreakdownRow
                  line={line}
                  maxDeltaNs={maxDeltaNs}
                  isOpen={line === expandedLine}
                  rowProps={getRowProps(index)}
                />
                {line === expandedLine ? (
                  <tr class="inside">
                    <td colSpan={7}>
                      <CallContextPanel ids={ids} a={a} b={b} line={line} />
                    </td>
                  </tr>
                ) : null}
              </Fragment>
            ))}
            {hiddenLines.length === 0 ? null : (
              <tr {...getRowProps(lineCount)}>
                <td class="number">{formatDelta(hiddenDeltaNs)}</td>
                <th scope="row">
                  <button class="bare">Show {pluralize(hiddenLines.length, 'more operation')}</button>
                </th>
                <td colSpan={4}>&nbsp;</td>
                <DeltaBar deltaNs={hiddenDeltaNs} maxDeltaNs={maxDeltaNs} color="var(--bar)" />
              </tr>
            )}
          </tbody>
        </table>
      </Card>
    </div>
  );
}

interface TraceCardProps {
  readonly letter: string;
  readonly id: string;
  readonly side: AnalyzedTrace;
}

function TraceCard({ letter, id, side: { trace, path, source, isComplete } }: TraceCardProps) {
  const { zone } = settings.value;
  const completeness = summarizeCompleteness(trace, source, isComplete, zone);
  return (
    <section class="card compared-trace" aria-label={`Trace ${letter}`}>
      <span class="badge accent">{letter}</span>
      <a class="plain truncate" href={`/ui/trace/${id}`}>
        <bdi>
          {getServiceName(trace, path.root)} {getSpanName(trace, path.root)}
        </bdi>
      </a>
      <b>{formatDuration(getTraceDurationNs(trace))}</b>
      <p class="quiet">
        {formatTime(Number(trace.originNs / nsPerMs), zone, { date: true })} · <code title={id}>{id.slice(0, 8)}…</code>
        <CopyButton text={id} label={`ID of trace ${letter}`} />
      </p>
      {isRootMissing(trace) ? (
        <p class="warn">
          ⚠ The root span is missing, so the table covers only the longest subtree (
          {formatDuration(trace.durationNs[path.root] ?? 0)}).
        </p>
      ) : null}
      {completeness.severity === 'good' ? null : <p class="warn">⚠ {completeness.text}</p>}
    </section>
  );
}

interface BreakdownRowProps {
  readonly line: BreakdownLine;
  readonly maxDeltaNs: number;
  readonly isOpen: boolean;
  readonly rowProps: object;
}

function BreakdownRow({
  line: { service, name, caller, a, b, deltaNs },
  maxDeltaNs,
  isOpen,
  rowProps,
}: BreakdownRowProps) {
  const callsClass = a.callCount === b.callCount ? 'number quiet' : 'number';
  return (
    <tr {...rowProps}>
      <td class="number">{formatDelta(deltaNs)}</td>
      <th scope="row">
        <button class="bare" aria-expanded={isOpen}>
          <i class="swatch" style={{ background: getServiceColor(service) }} />
          <span class="quiet">
            <bdi>{service}</bdi>
          </span>{' '}
          <bdi>{name}</bdi>
        </button>
        {caller === '' ? null : (
          <span class="caller">
            {' '}
            in <bdi>{caller}</bdi>
          </span>
        )}
      </th>
      <td class="number">{a.callCount === 0 ? '–' : formatDuration(a.selfNs)}</td>
      <td class="number">{b.callCount === 0 ? '–' : formatDuration(b.selfNs)}</td>
      <td class={callsClass}>{formatCount(a.callCount)}</td>
      <td class={callsClass}>{formatCount(b.callCount)}</td>
      <DeltaBar deltaNs={deltaNs} maxDeltaNs={maxDeltaNs} color={getServiceColor(service)} />
    </tr>
  );
}

/** A bar that extends right from the center if A took longer, and left if B did. */
function DeltaBar({
  deltaNs,
  maxDeltaNs,
  color,
}: {
  readonly deltaNs: number;
  readonly maxDeltaNs: number;
  readonly color: string;
}) {
  const widthPercent = (46 * Math.abs(deltaNs)) / maxDeltaNs;
  return (
    <td class="difference" aria-hidden="true">
      <i style={{ left: `${deltaNs > 0 ? 50 : 50 - widthPercent}%`, width: `${widthPercent}%`, background: color }} />
    </td>
  );
}
