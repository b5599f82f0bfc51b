/** Links to the manual. They open in a new tab, which keeps the view's results and bypasses the router. */
import type { ComponentChildren } from 'preact';

interface ManualLinkProps {
  /** A page in docs/, without its extension. test/ui/manual-site.test.ts checks that it exists. */
  readonly page: string;
  readonly class?: string;
  /** The tooltip and accessible name, if the content is only a symbol. */
  readonly label?: string;
  readonly children: ComponentChildren;
}

export function ManualLink({ page, class: className = 'plain', label, children }: ManualLinkProps) {
  return (
    <a
      class={`manual-link ${className}`}
      href={`/ui/docs/${page}.html`}
      target="_blank"
      title={label}
      aria-label={label}
    >
      {children}
    </a>
  );
}

/** Follows a sentence that reports an incomplete result. */
export const GapsLink = () => (
  <>
    {' '}
    <ManualLink page="gaps">About incomplete results</ManualLink>
  </>
);
