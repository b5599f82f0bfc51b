/** Explains the colors of a chart or of the bars in a list. */

export interface LegendItem {
  readonly label: string;
  /** Any CSS background, such as `var(--error)`. */
  readonly color: string;
  readonly isLine?: boolean;
}

export function Legend({ items }: { readonly items: readonly LegendItem[] }) {
  return (
    <div class="legend">
      {items.map(({ label, color, isLine }) => (
        <span key={label}>
          <i class={isLine === true ? 'swatch line' : 'swatch'} style={{ background: color }} />
          <bdi class="truncate">{label}</bdi>
        </span>
      ))}
    </div>
  );
}
