/** The building blocks of a page: its header, cards and empty states. Styles are in components.css and shell/common.css. */
import type { ComponentChildren } from 'preact';

interface PageHeaderProps {
  /** The page's `h1`: a name or a few figures, without the time range. */
  readonly title: ComponentChildren;
  /** Links to the parent pages, shown above the title. */
  readonly breadcrumb?: ComponentChildren;
  /** Controls that apply to the whole page, such as the time range. */
  readonly actions?: ComponentChildren;
  /** Paragraphs below the title. */
  readonly children?: ComponentChildren;
}

export function PageHeader({ title, breadcrumb, actions, children }: PageHeaderProps) {
  return (
    <header class="page-header">
      <div>
        {breadcrumb === undefined ? null : <p class="breadcrumb">{breadcrumb}</p>}
        <h1 class="sentence">{title}</h1>
        {children}
      </div>
      {actions === undefined ? null : <div class="toolbar">{actions}</div>}
    </header>
  );
}

interface CardProps {
  /** The heading, which also names the region for screen readers. */
  readonly title?: string;
  /** Secondary text or a legend, next to the heading. */
  readonly description?: ComponentChildren;
  readonly actions?: ComponentChildren;
  /** Removes the padding, for a table or a list. */
  readonly isFlush?: boolean;
  readonly class?: string;
  readonly children: ComponentChildren;
}

export function Card({ title, description, actions, isFlush = false, class: className = '', children }: CardProps) {
  return (
    <section class={`card ${isFlush ? 'flush ' : ''}${className}`} aria-label={title}>
      {title === undefined ? null : (
        <header>
          <h2>{title}</h2>
          {description === undefined ? null : <div class="quiet">{description}</div>}
          {actions === undefined ? null : <div class="toolbar">{actions}</div>}
        </header>
      )}
      {children}
    </section>
  );
}

/** Takes the place of missing content. `children` suggest what to do next. */
export function EmptyState({ title, children }: { readonly title: string; readonly children?: ComponentChildren }) {
  return (
    <div class="empty-state">
      <b>{title}</b>
      {children}
    </div>
  );
}
