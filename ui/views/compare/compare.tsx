/** Two traces: how much longer one took, and which calls cost the difference. */
import './compare.css';
import { type ComponentChildren, Fragment } from 'preact';
import { useEffect, useMemo, useRef, useState } from 'preact/hooks';
import { replaceParameters, navigate, currentLocation, formatUrl, type ViewProps } from '../../router.ts';
import { getServiceColor } from '../../colors.ts';
import { formatCount, formatDuration, formatTime } from '../../format.ts';
import { useRowShortcuts } from '../../shortcuts.ts';
import { ErrorMessage } from '../../shared/error-message.tsx';
import { settings } from '../../settings.ts';
import type { LoadedTrace } from '../../trace/worker-protocol.ts';
import { getSpanName, getServiceName } from '../../trace/trace.ts';
import { useTrace } from '../../trace/use-trace.ts';
import { isRootMissing, getTraceDurationNs, summarizeCompleteness } from '../../trace/trace-summary.ts';
import { billOf, type Line, worthReading } from './bill.ts';
import { PlacePanel } from './place-panel.tsx';
import { WhyDiffer } from './why-differ.tsx';
import { differenceSentence, failuresSentence, moreText } from './words.ts';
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
        <p class="quiet appears">Reading both traces</p>
      </div>
    );
  return (
    <Comparison ids={ids} a={a.loaded} b={b.loaded}>
      <WhyDiffer ids={ids} a={{ opened: a.loaded, reader: a.reader }} b={{ opened: b.loaded, reader: b.reader }} />
    </Comparison>
  );
}

interface ComparisonProps {
  readonly ids: readonly [a: string, b: string];
  readonly a: LoadedTrace;
  readonly b: LoadedTrace;
  /** What explains the difference. */
  readonly children: ComponentChildren;
}

/** Large traces differ in many thousands of calls. */
const linesMore = 100;

function Comparison({ ids, a, b, children }: ComparisonProps) {
  const lines = useMemo(() => billOf(a, b), [a, b]);
  const { like = null, line: chosen = null } = currentLocation.value.parameters;
  const opened = chosen === null ? null : (lines[Number(chosen)] ?? null);
  const [cursor, setCursor] = useState(opened === null ? 0 : Number(chosen));
  const [wanted, setWanted] = useState(() => Math.max(worthReading(lines), opened === null ? 0 : Number(chosen) + 1));
  const count = Math.min(wanted, lines.length);
  const rest = lines.slice(count);
  const last = count - (rest.length === 0 ? 1 : 0);
  const body = useRef<HTMLTableSectionElement>(null);
  const show = (row: number): void => replaceParameters({ line: String(row) });
  const select = (row: number): void => {
    const next = Math.min(Math.max(row, 0), last);
    setCursor(next);
    if (opened !== null && next < count) show(next);
  };
  const open = (row: number): void => {
    setCursor(row);
    if (row === count) setWanted(count + linesMore);
    else if (opened === lines[row]) replaceParameters({ line: null });
    else show(row);
  };
  useEffect(() => {
    const current = body.current?.querySelector('[aria-current]');
    if (opened !== null) current?.nextElementSibling?.scrollIntoView({ block: 'nearest' });
    current?.scrollIntoView({ block: 'nearest' });
  }, [cursor, opened]);
  useRowShortcuts(cursor, select, {
    open: () => open(cursor),
    up: () => (opened === null ? navigate(`/ui/trace/${ids[0]}`) : replaceParameters({ line: null })),
  });
  const most = Math.max(1, Math.abs(lines[0]?.moreNs ?? 0));
  const row = (at: number) => ({
    onClick: () => open(at),
    ...(at === cursor ? { 'aria-current': 'true' as const } : {}),
  });
  const restNs = rest.reduce((sum, { moreNs }) => sum + moreNs, 0);
  return (
    <div class="page compare">
      <h1 class="sentence">
        {failuresSentence(a, b)}
        {differenceSentence(a, b, like === null ? null : Number(like))}
      </h1>
      <ul>
        <TraceLine letter="A" id={ids[0]} side={a} />
        <TraceLine letter="B" id={ids[1]} side={b} />
      </ul>
      {children}
      <table>
        <thead>
          <tr>
            <th class="number">A − B</th>
            <th>The calls themselves, without the calls below them</th>
            <th class="number">A</th>
            <th class="number">B</th>
            <th class="number calls">Calls</th>
            <th class="difference">◂ shorter in A · longer in A ▸</th>
          </tr>
        </thead>
        <tbody ref={body}>
          {lines.slice(0, count).map((line, at) => (
            <Fragment key={at}>
              <BillLine line={line} most={most} isOpen={line === opened} row={row(at)} />
              {line === opened ? (
                <tr class="inside">
                  <td colSpan={6}>
                    <PlacePanel ids={ids} a={a} b={b} line={line} />
                  </td>
                </tr>
              ) : null}
            </Fragment>
          ))}
          {rest.length === 0 ? null : (
            <tr {...row(count)}>
              <td class="number">{moreText(restNs)}</td>
              <th scope="row">
                <button class="bare">{formatCount(rest.length)} others</button>
              </th>
              <td colSpan={3}>&nbsp;</td>
              <Bar moreNs={restNs} most={most} colour="var(--bar)" />
            </tr>
          )}
        </tbody>
      </table>
      {opened === null ? (
        <p class="quiet">
          Choose a line to see both places on one time scale. <kbd>Enter</kbd>
        </p>
      ) : null}
    </div>
  );
}

interface TraceLineProps {
  readonly letter: string;
  readonly id: string;
  readonly side: LoadedTrace;
}

function TraceLine({ letter, id, side: { trace, path, source, isComplete } }: TraceLineProps) {
  const { zone } = settings.value;
  const whole = summarizeCompleteness(trace, source, isComplete, zone);
  return (
    <li>
      <b>{letter}</b>
      <span class="number">{formatDuration(getTraceDurationNs(trace))}</span>
      <a class="plain" href={formatUrl({ path: `/ui/trace/${id}`, parameters: {} })}>
        <bdi>
          {getServiceName(trace, path.root)} {getSpanName(trace, path.root)}
        </bdi>
      </a>
      <span class="quiet">{formatTime(Number(trace.originNs / nsPerMs), zone, { date: true })}</span>
      {isRootMissing(trace) ? (
        <span class="warn">
          ! Its root is missing: only the longest part, {formatDuration(trace.durationNs[path.root] ?? 0)}, is compared.
        </span>
      ) : null}
      {whole.severity === 'good' ? null : <span class="warn">! {whole.text}</span>}
    </li>
  );
}

interface BillLineProps {
  readonly line: Line;
  readonly most: number;
  readonly isOpen: boolean;
  readonly row: object;
}

function BillLine({ line: { service, name, caller, a, b, moreNs }, most, isOpen, row }: BillLineProps) {
  return (
    <tr {...row}>
      <td class="number">{moreText(moreNs)}</td>
      <th scope="row">
        <button class="bare" aria-expanded={isOpen}>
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
      <td class="number">{a.calls === 0 ? '' : formatDuration(a.ns)}</td>
      <td class="number">{b.calls === 0 ? '' : formatDuration(b.ns)}</td>
      <td class="number">
        {a.calls === b.calls
          ? formatCount(a.calls)
          : `${a.calls === 0 ? 'none' : formatCount(a.calls)} instead of ${b.calls === 0 ? 'none' : formatCount(b.calls)}`}
      </td>
      <Bar moreNs={moreNs} most={most} colour={getServiceColor(service)} />
    </tr>
  );
}

/** To the right: A took longer. */
function Bar({ moreNs, most, colour }: { readonly moreNs: number; readonly most: number; readonly colour: string }) {
  const width = (50 * Math.abs(moreNs)) / most;
  return (
    <td class="difference" aria-hidden="true">
      <i style={{ left: `${moreNs > 0 ? 50 : 50 - width}%`, width: `${width}%`, background: colour }} />
    </td>
  );
}
