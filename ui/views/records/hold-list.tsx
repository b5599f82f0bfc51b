/** The tenant's legal holds, newest first. */
import { useState } from 'preact/hooks';
import { formatTime, pluralize } from '../../format.ts';
import { settings } from '../../settings.ts';
import { Card } from '../../shared/layout.tsx';
import type { RequestState } from '../../shared/use-request.ts';
import { PlaceHoldDialog, ReleaseHoldDialog } from './hold-dialogs.tsx';
import type { Hold } from './hold-requests.ts';
import { ListingStatus } from './listing-status.tsx';
import type { Listing } from './listing.ts';
import { ProofButton } from './proof-button.tsx';

const initialRowCount = 20;

interface HoldListProps {
  readonly tenant: string;
  readonly request: RequestState<Listing<Hold>>;
}

export function HoldList({ tenant, request }: HoldListProps) {
  const [isPlacing, setIsPlacing] = useState(false);
  const [releasedHold, setReleasedHold] = useState<Hold | null>(null);
  const [isExpanded, setIsExpanded] = useState(false);
  const holds = request.value?.items.toSorted((a, b) => b.sinceMs - a.sinceMs) ?? [];
  const rows = isExpanded ? holds : holds.slice(0, initialRowCount);
  return (
    <Card title="Legal holds" isFlush actions={<button onClick={() => setIsPlacing(true)}>Place hold…</button>}>
      <ListingStatus request={request} emptyTitle="No legal holds" />
      {rows.length === 0 ? null : (
        <table class="table record-table">
          <thead>
            <tr>
              <th>Trace</th>
              <th>Ticket</th>
              <th class="secondary">Since</th>
              <th class="secondary">By</th>
              <th>
                <span class="spoken">Actions</span>
              </th>
            </tr>
          </thead>
          <tbody>
            {rows.map((hold) => (
              <tr key={`${hold.traceId} ${hold.ticket}`}>
                <th scope="row">
                  <a class="plain" href={`/ui/trace/${hold.traceId}`}>
                    <code>{hold.traceId}</code>
                  </a>
                  {hold.cells === undefined ? null : <div class="footnote">Held in {hold.cells.join(', ')}</div>}
                </th>
                <td>{hold.ticket}</td>
                <td class="secondary">
                  {formatTime(hold.sinceMs, settings.value.zone, { date: true, fraction: false })}
                </td>
                <td class="secondary">{hold.by}</td>
                <td>
                  <div class="toolbar row-actions">
                    <ProofButton tenant={tenant} traceId={hold.traceId} />
                    <button onClick={() => setReleasedHold(hold)}>Release…</button>
                  </div>
                </td>
              </tr>
            ))}
          </tbody>
        </table>
      )}
      {rows.length === holds.length ? null : (
        <p>
          <button onClick={() => setIsExpanded(true)}>Show all {pluralize(holds.length, 'hold')}</button>
        </p>
      )}
      {isPlacing ? (
        <PlaceHoldDialog tenant={tenant} onChange={request.retry} close={() => setIsPlacing(false)} />
      ) : null}
      {releasedHold === null ? null : (
        <ReleaseHoldDialog
          tenant={tenant}
          hold={releasedHold}
          onChange={request.retry}
          close={() => setReleasedHold(null)}
        />
      )}
    </Card>
  );
}
