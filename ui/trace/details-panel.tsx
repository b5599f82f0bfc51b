/** The details panel: all data of the selected span, or statistics for the selected group. */
import { useEffect, useMemo, useState } from 'preact/hooks';
import { formatUrl } from '../router.ts';
import { getServiceColor } from '../colors.ts';
import { pluralize, formatCount, formatDuration, formatTime } from '../format.ts';
import { triggerAction, hasHandler } from '../shortcuts.ts';
import { updateSettings, settings } from '../settings.ts';
import { CopyButton } from '../shared/copy-button.tsx';
import { DetailRow } from './detail-row.tsx';
import { computeSelfTimeNs } from './critical-path.ts';
import type { SpanDetails, SpanEvent } from './span-details.ts';
import type { LiveSpanFeatures } from './live-features.ts';
import type { AnalyzedTrace } from './worker-protocol.ts';
import { getRowSpans } from './rows.ts';
import { spanKindNames } from './span-columns.ts';
import type { TraceState } from './trace-state.ts';
import {
  formatCall,
  getSpanOperation,
  noIndex,
  getReportedStartNs,
  getServiceName,
  getSpanId,
  hasSpanId,
  type Trace,
} from './trace.ts';
import { AttributeList } from './values/attributes.tsx';
import { compileFilter } from './values/filter.ts';
import { TextValue } from './values/text-value.tsx';
import { getFailureReason } from './failure-cause.ts';
import { ResizeHandle } from './resize-handle.tsx';
import { severityKey } from '../../src/otlp/logs/stored-record.ts';
import { nsPerMs } from '../../src/common/units.ts';

export interface DetailsPanelProps {
  readonly state: TraceState;
  readonly loaded: AnalyzedTrace;
  readonly spanFeatures?: LiveSpanFeatures | undefined;
}

export function DetailsPanel({ state, loaded, spanFeatures }: DetailsPanelProps) {
  const span = state.selectedSpan.value;
  const row = state.cursor.value;
  const rows = state.rows.value;
  if (span === noIndex || rows === null) return null;
  const { trace } = loaded;
  const kind = spanKindNames[trace.kind[span] ?? 0] ?? '';
  // Until the user sets a width, the panel scales with the window.
  const width = settings.value.detailsWidth ?? Math.round(Math.min(760, Math.max(380, 0.3 * innerWidth)));
  return (
    <>
      <ResizeHandle
        class="panel-edge"
        label="Resize details panel"
        width={width}
        minWidth={260}
        maxWidth={2_400}
        computeWidth={(clientX, { nextElementSibling: panel }) => (panel?.getBoundingClientRect().right ?? 0) - clientX}
        onResize={(detailsWidth) => updateSettings({ detailsWidth })}
      />
      <aside class="details" aria-label="Span details" style={{ '--details': `${width}px` }}>
        <header>
          <i style={{ background: getServiceColor(trace.strings[trace.service[span] ?? 0] ?? '') }} />
          <div>
            <div class="quiet">
              <bdi title={getServiceName(trace, span)}>{getServiceName(trace, span)}</bdi>
            </div>
            <h2>
              <bdi title={formatCall(trace, span)}>{formatCall(trace, span)}</bdi>
            </h2>
          </div>
          {kind === '' ? null : (
            <span class="badge" title="Span kind">
              {kind}
            </span>
          )}
          <button class="ghost icon" aria-label="Close" onClick={() => state.select(noIndex)}>
            ×
          </button>
        </header>
        {(rows.size[row] ?? 1) > 1 ? (
          <GroupDetails trace={trace} members={getRowSpans(rows, row)} state={state} />
        ) : (
          <SingleSpanDetails key={span} span={span} state={state} loaded={loaded} spanFeatures={spanFeatures} />
        )}
      </aside>
    </>
  );
}

interface GroupDetailsProps {
  readonly trace: Trace;
  readonly members: readonly number[];
  readonly state: TraceState;
}

function GroupDetails({ trace, members, state }: GroupDetailsProps) {
  const spansByDuration = members.toSorted((a, b) => (trace.durationNs[a] ?? 0) - (trace.durationNs[b] ?? 0));
  const getQuantileNs = (quantile: number): number =>
    trace.durationNs[spansByDuration[Math.ceil(quantile * members.length) - 1] ?? 0] ?? 0;
  const sumNs = members.reduce((sum, span) => sum + (trace.durationNs[span] ?? 0), 0);
  const failedSpans = members.filter((span) => trace.isError[span] === 1);
  const [slowestSpan = noIndex, firstFailedSpan = noIndex] = [spansByDuration.at(-1), failedSpans[0]];
  return (
    <dl>
      <DetailRow name="Calls">{formatCount(members.length)}</DetailRow>
      <DetailRow name="Total">{formatDuration(sumNs)}</DetailRow>
      <DetailRow name="p50">{formatDuration(getQuantileNs(0.5))}</DetailRow>
      <DetailRow name="p99">{formatDuration(getQuantileNs(0.99))}</DetailRow>
      <DetailRow name="Max">
        <button class="bare" onClick={() => state.select(slowestSpan)}>
          {formatDuration(getQuantileNs(1))}
        </button>
      </DetailRow>
      <DetailRow name="Errors">
        {failedSpans.length === 0 ? (
          0
        ) : (
          <button class="bare danger" onClick={() => state.select(firstFailedSpan)}>
            ✕ {failedSpans.length}
          </button>
        )}
      </DetailRow>
    </dl>
  );
}

function SingleSpanDetails({ span, state, loaded, spanFeatures }: DetailsPanelProps & { readonly span: number }) {
  const { trace, path } = loaded;
  const { Links, LogLink, Logs, LatencyRank, ProvenanceLink } = spanFeatures ?? {};
  const [details, setDetails] = useState<SpanDetails | null>(null);
  const [filterText, setFilterText] = useState('');
  useEffect(() => {
    let isCurrent = true;
    void state.reader.getDetails(span).then((result) => {
      if (isCurrent) setDetails(result);
    });
    return () => void (isCurrent = false);
  }, [span, loaded]);
  const { zone } = settings.value;
  const startNs = trace.startNs[span] ?? 0;
  const durationNs = trace.durationNs[span] ?? 0;
  const parent = trace.parent[span] ?? noIndex;
  const selfNs = useMemo(() => computeSelfTimeNs(trace, span), [trace, span]);
  const criticalNs = path.selfNs[span] ?? 0;
  const reportedStartNs = getReportedStartNs(trace, span);
  const startMs = Number(reportedStartNs / nsPerMs);
  const { traceId } = state;
  const spanId = getSpanId(trace, span);
  const { service, name: operation } = getSpanOperation(trace, span);
  const kind = spanKindNames[trace.kind[span] ?? 0] ?? '';
  const logFields = { traceId, spanId, service, startMs, endMs: startMs + Math.ceil(durationNs / 1e6) };
  const startsBeforeParent = trace.isPlaceholder[parent] === 0 && startNs < (trace.startNs[parent] ?? 0);
  const attributeLinks = spanFeatures?.createAttributeLinks({ service, operation, kind, startMs });
  const pattern = useMemo(() => compileFilter(filterText), [filterText]);
  const isPlaceholder = trace.isPlaceholder[span] === 1;
  const formatEventTitle = ({ name, timeNs, attributes }: SpanEvent): string => {
    const severity = attributes.findLast(({ key }) => key === severityKey)?.value ?? '';
    const time = isPlaceholder
      ? formatTime(Number(timeNs / nsPerMs), zone)
      : `+${formatDuration(Number(timeNs - reportedStartNs))}`;
    return `${name || 'Event'} at ${time}${severity === '' ? '' : ` · ${severity}`}`;
  };
  const renderEvents = (events: readonly SpanEvent[]) =>
    events.map((event, index) => (
      <AttributeList
        key={index}
        title={formatEventTitle(event)}
        attributes={event.attributes}
        pattern={pattern}
        links={attributeLinks}
        isShownWhenEmpty={pattern === null}
      />
    ));
  const renderProvenance = (label: string, field: keyof SpanDetails['provenance']) => {
    const name = details?.provenance[field];
    return name === undefined ? null : (
      <DetailRow name={label}>
        <bdi>{name}</bdi> {ProvenanceLink === undefined ? null : <ProvenanceLink field={field} name={name} />}
      </DetailRow>
    );
  };
  return (
    <>
      {trace.isError[span] === 1 ? (
        <div class="reason error">
          ✕{' '}
          <div>
            {details === null ? (
              'Failed'
            ) : (
              <TextValue
                name=""
                text={getFailureReason(details) || 'Failed without an error message.'}
                pattern={null}
              />
            )}
          </div>
        </div>
      ) : null}
      {isPlaceholder ? <p class="reason warn">This span is missing.</p> : null}
      <dl>
        {isPlaceholder ? null : (
          <>
            <DetailRow name="Duration">
              {formatDuration(durationNs)}
              {details === null || LatencyRank === undefined ? null : (
                <LatencyRank {...{ state, trace, span, details }} />
              )}
            </DetailRow>
            <DetailRow name="Self time">
              {formatDuration(selfNs)}{' '}
              <span class="quiet">({criticalNs > 0 ? formatDuration(criticalNs) : 'none'} on critical path)</span>
            </DetailRow>
            <DetailRow name="Started">
              {formatTime(startMs, zone)}
              {trace.adjustmentNs[span] === 0 ? '' : ' as reported'}{' '}
              <span class="quiet">(+{formatDuration(startNs)})</span>
              {startsBeforeParent ? <div class="warn">Starts before its parent: possible clock skew</div> : null}
            </DetailRow>
          </>
        )}
        {hasSpanId(trace, span) ? (
          <DetailRow name="Span ID">
            <code>{spanId}</code>
            <CopyButton text={spanId} label="span ID" />
            {hasHandler('copyLink') ? (
              <button class="bare" title="Copy a link to this span (y)" onClick={() => triggerAction('copyLink')}>
                Copy link
              </button>
            ) : null}
          </DetailRow>
        ) : null}
        {renderProvenance('Tenant', 'tenant')}
        {renderProvenance('Writer', 'writer')}
        {LogLink === undefined ? null : <LogLink {...logFields} />}
        {trace.isOrphan[span] === 1 ? <DetailRow name="Parent">Missing</DetailRow> : null}
        {details === null || Links === undefined ? null : <Links {...{ traceId, spanId, startMs, kind, details }} />}
      </dl>
      {Logs === undefined ? null : <Logs {...logFields} />}
      {details === null ? null : (
        <>
          <input
            type="search"
            value={filterText}
            placeholder="Filter attributes"
            aria-label="Filter attributes"
            onInput={({ currentTarget }) => setFilterText(currentTarget.value)}
          />
          {/* Newest first, because the last exception is the cause of the failure. */}
          {renderEvents(details.events.filter((event) => event.isException).toReversed())}
          <AttributeList
            title="Span attributes"
            attributes={details.attributes}
            pattern={pattern}
            links={attributeLinks}
          />
          {renderEvents(details.events.filter((event) => !event.isException))}
          {details.links.map((link) => (
            <section key={link.traceId + link.spanId}>
              <h3>Link</h3>
              <a
                class="plain"
                href={formatUrl({ path: `/ui/trace/${link.traceId}`, parameters: { span: link.spanId } })}
              >
                Span {link.spanId} of trace {link.traceId.slice(0, 8)}…
              </a>
              <AttributeList title="" attributes={link.attributes} pattern={pattern} links={attributeLinks} />
            </section>
          ))}
          <AttributeList
            title="Resource attributes"
            attributes={details.resource}
            pattern={pattern}
            links={attributeLinks}
          />
          <p class="quiet">
            {details.scope === '' ? '' : `Instrumentation scope: ${details.scope}.`}{' '}
            {details.droppedCount > 0
              ? `The SDK dropped ${pluralize(details.droppedCount, 'attribute, event or link', 'attributes, events or links')}.`
              : ''}
          </p>
        </>
      )}
    </>
  );
}
