/** The empty state of the views that cover all services. */
import { Card, EmptyState } from '../../shared/layout.tsx';

export const NoSpans = () => (
  <Card>
    <EmptyState title="No spans in this time range">
      <p>Choose a longer time range, or send traces from your applications.</p>
      <a class="button" href="/ui/send">
        Send traces
      </a>
    </EmptyState>
  </Card>
);
