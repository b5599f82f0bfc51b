/** The tenant's deletions, and the disks that still hold their traces. */
import { Fragment } from 'preact';
import { useState } from 'preact/hooks';
import type { Deletion } from '../../../src/common/api-types.ts';
import { formatTraceCount } from '../../../src/common/deletion-preview.ts';
import { describePurge, listUnpurgedLocations, uncoveredCopiesNote } from '../../../src/common/purge-status.ts';
import { formatClock, formatCount, formatTime, pluralize } from '../../format.ts';
import { currentLocation, replaceParameters } from '../../router.ts';
import { settings } from '../../settings.ts';
import { InlineCodeText } from '../../shared/inline-code-text.tsx';
import { Card } from '../../shared/layout.tsx';
import type { RequestState } from '../../shared/use-request.ts';
import { formatDeletionKey } from './deletion-requests.ts';
import { ListingStatus } from './listing-status.tsx';
import type { Listing } from './listing.ts';

/** Older deletions are hidden at first, unless they are selected or not yet purged. */
const initialRowCount = 20;

export const isAwaitingPurge = (deletion: Deletion): boolean => listUnpurgedLocations(deletion).length > 0;

const formatDeletionTime = ({ atMs }: Deletion): string =>
  formatTime(atMs, settings.value.zone, { date: true, fraction: false });

export function DeletionList({ request }: { readonly request: RequestState<Listing<Deletion>> }) {
  const [isExpanded, setIsExpanded] = useState(false);
  const deletions = request.value?.items ?? [];
  const isSelected = (deletion: Deletion): boolean =>
    formatDeletionKey(deletion) === currentLocation.value.parameters['deletion'];
  const rows = deletions.filter(
    (deletion, index) => isExpanded || index < initialRowCount || isSelected(deletion) || isAwaitingPurge(deletion),
  );
  return (
    <Card title="Deletions" isFlush>
      <ListingStatus request={request} emptyTitle="No deletions" />
      {deletions.some(({ cell }) => cell !== undefined) ? (
        <p class="quiet">Each cell records a deletion separately. It is finished once every cell has purged it.</p>
      ) : null}
      {rows.length === 0 ? null : (
        <table class="table record-table">
          <thead>
            <tr>
              <th>Number</th>
              <th class="secondary">Time</th>
              <th class="number">Traces</th>
              <th class="number secondary">Spans</th>
              <th class="secondary">By</th>
              <th>Ticket</th>
              <th>Purge</th>
            </tr>
          </thead>
          <tbody>
            {rows.map((deletion) => (
              <Fragment key={formatDeletionKey(deletion)}>
                <DeletionRow deletion={deletion} isSelected={isSelected(deletion)} />
                {isSelected(deletion) ? <PurgeDetails deletion={deletion} /> : null}
              </Fragment>
            ))}
          </tbody>
        </table>
      )}
      {rows.length === deletions.length ? null : (
        <p>
          <button onClick={() => setIsExpanded(true)}>Show all {pluralize(deletions.length, 'deletion')}</button>
        </p>
      )}
    </Card>
  );
}

function DeletionRow({ deletion, isSelected }: { readonly deletion: Deletion; readonly isSelected: boolean }) {
  const key = formatDeletionKey(deletion);
  return (
    <tr aria-current={isSelected || undefined}>
      <th scope="row">
        <button
          class="bare deletion-toggle"
          aria-label={`Deletion ${key}`}
          aria-expanded={isSelected}
          onClick={() => replaceParameters({ deletion: isSelected ? null : key })}
        >
          {key}
        </button>
      </th>
      <td class="secondary">{formatDeletionTime(deletion)}</td>
      <td class="number">{formatCount(deletion.traces)}</td>
      <td class="number secondary">{formatCount(deletion.spans)}</td>
      <td class="secondary">{deletion.by ?? '–'}</td>
      <td>{deletion.ticket ?? '–'}</td>
      <td>
        <PurgeSummary deletion={deletion} />
      </td>
    </tr>
  );
}

function PurgeSummary({ deletion }: { readonly deletion: Deletion }) {
  const locations = listUnpurgedLocations(deletion);
  if (locations.length > 0)
    return (
      <>
        <span class="badge warn">Pending</span> Still on disk: {locations.join(', ')}
      </>
    );
  return (
    <>
      {deletion.cell === undefined ? <span class="badge good">Purged</span> : `Purged in cell ${deletion.cell}`}{' '}
      {deletion.backups.length === 0 ? <span class="quiet">(no backup is tracked)</span> : null}
    </>
  );
}

function PurgeDetails({ deletion }: { readonly deletion: Deletion }) {
  const { traces, spans, by } = deletion;
  const locations = describePurge(deletion, (ms) => formatClock(ms, settings.value.zone));
  return (
    <tr>
      <td colSpan={7} class="purge-details">
        <p>
          {formatTraceCount(traces, spans)}, deleted{by === null ? '' : ` by ${by}`} on {formatDeletionTime(deletion)}.
        </p>
        <dl>
          {locations.map(({ name, status, isPurged }) => (
            <Fragment key={`${name} ${status}`}>
              <dt>{name}</dt>
              <dd class={isPurged ? '' : 'warn'}>
                <InlineCodeText text={status} />
              </dd>
            </Fragment>
          ))}
        </dl>
        <p class="footnote">
          <InlineCodeText text={uncoveredCopiesNote} />
        </p>
      </td>
    </tr>
  );
}
