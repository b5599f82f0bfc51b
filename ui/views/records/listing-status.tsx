/** States why a list is missing, incomplete or out of date. */
import { capitalize } from '../../format.ts';
import { ErrorMessage } from '../../shared/error-message.tsx';
import { InlineCodeText } from '../../shared/inline-code-text.tsx';
import { EmptyState } from '../../shared/layout.tsx';
import type { RequestState } from '../../shared/use-request.ts';
import type { Listing } from './listing.ts';

interface ListingStatusProps {
  readonly request: RequestState<Listing<unknown>>;
  /** Shown only if the list is known to be empty. */
  readonly emptyTitle: string;
}

export function ListingStatus({ request: { value, error, retry }, emptyTitle }: ListingStatusProps) {
  if (error !== null)
    return (
      <ErrorMessage error={error} retry={retry}>
        {value === null ? null : ' The list is out of date.'}
      </ErrorMessage>
    );
  if (value === null) return <p class="quiet appears">Loading…</p>;
  if (value.warning === null) return value.items.length === 0 ? <EmptyState title={emptyTitle} /> : null;
  return (
    <p class="notice warn" role="alert">
      <InlineCodeText text={capitalize(value.warning)} />
    </p>
  );
}
