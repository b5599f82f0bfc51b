/** The empty states of the views about services. */
import { Card, EmptyState } from '../../shared/layout.tsx';
import { type Coverage, isComplete } from './rates.ts';
import { GapsLink } from '../../shared/manual-link.tsx';

export const IncompleteCount = ({ coverage }: { readonly coverage: Coverage }) => (
  <EmptyState title="The count is incomplete">
    {coverage.hasExpired === true
      ? 'Spans in this time range have expired.'
      : 'There may be spans in the part that has not been counted.'}
    <GapsLink />
  </EmptyState>
);

export const NoSpans = ({ coverage }: { readonly coverage: Coverage }) => (
  <Card>
    {isComplete(coverage) ? (
      <EmptyState title="No spans in this time range">
        <p>Choose a longer time range, or send traces from your applications.</p>
        <a class="button" href="/ui/send">
          Send traces
        </a>
      </EmptyState>
    ) : (
      <IncompleteCount coverage={coverage} />
    )}
  </Card>
);
