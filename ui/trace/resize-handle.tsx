/** A draggable divider between two columns, which also responds to arrow keys. */

interface ResizeHandleProps {
  readonly class: string;
  readonly label: string;
  /** Current width of the resized column, in px. */
  readonly width: number;
  readonly minWidth: number;
  readonly maxWidth: number;
  /** Returns the column's width for a handle position in viewport coordinates. */
  readonly computeWidth: (clientX: number, handle: HTMLElement) => number;
  /** Called with the new width, or with null to restore the default width. */
  readonly onResize: (width: number | null) => void;
}

/** Distance moved per arrow key press. */
const stepPx = 40;

export function ResizeHandle({
  class: className,
  label,
  width,
  minWidth,
  maxWidth,
  computeWidth,
  onResize,
}: ResizeHandleProps) {
  const resizeTo = (handle: HTMLElement, clientX: number): void =>
    onResize(Math.round(Math.min(maxWidth, Math.max(minWidth, computeWidth(clientX, handle)))));
  return (
    <div
      class={`width-handle ${className}`}
      role="separator"
      aria-label={label}
      aria-orientation="vertical"
      aria-valuenow={width}
      aria-valuemin={minWidth}
      aria-valuemax={maxWidth}
      // oxlint-disable-next-line jsx-a11y/no-noninteractive-tabindex -- ARIA defines a focusable separator as a widget.
      tabIndex={0}
      title="Drag to resize"
      onPointerDown={(event) => event.currentTarget.setPointerCapture(event.pointerId)}
      onPointerMove={({ currentTarget, pointerId, clientX }) => {
        if (currentTarget.hasPointerCapture(pointerId)) resizeTo(currentTarget, clientX);
      }}
      onDblClick={() => onResize(null)}
      onKeyDown={(event) => {
        const step = { ArrowLeft: -stepPx, ArrowRight: stepPx }[event.key];
        if (step === undefined) return;
        event.preventDefault();
        const { left, right } = event.currentTarget.getBoundingClientRect();
        resizeTo(event.currentTarget, (left + right) / 2 + step);
      }}
    />
  );
}
