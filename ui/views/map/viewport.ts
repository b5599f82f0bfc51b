/**
 * Pans and zooms the map by wheel, touch, drag and keyboard. It uses native scrolling, so a focused element scrolls
 * into view.
 */
import type { PlacedMap } from './layout.ts';

export interface Size {
  readonly width: number;
  readonly height: number;
}

/** The initial scale lies between `readable` and `start`. The user can then zoom between `min` and `max`. */
const scaleLimits = { min: 0.15, readable: 0.75, start: 1.3, max: 3 } as const;
/** On a wider screen, the map starts magnified. */
const referenceWidthPx = 1_800;
const zoomStep = 1.25;
/** One wheel notch is one zoom step, while a trackpad sends many fractions of a step. */
const wheelDeltaPerStep = 25;
/** A shorter movement counts as a click. */
const dragThresholdPx = 4;

/** Fits the whole map if it stays readable. A tall map is fitted by width only. */
export function getInitialScale({ width, height, isTall }: Size & Pick<PlacedMap, 'isTall'>, viewSize: Size): number {
  const fitScale = isTall ? viewSize.width / width : Math.min(viewSize.width / width, viewSize.height / height);
  const maxScale = Math.min(scaleLimits.start, Math.max(1, viewSize.width / referenceWidthPx));
  return Math.min(maxScale, Math.max(scaleLimits.readable, fitScale));
}

/** Returns the scroll offset that keeps the point at `anchor` px fixed when the content is scaled by `factor`. */
export const getScrollAfterZoom = (scroll: number, anchor: number, factor: number): number =>
  (scroll + anchor) * factor - anchor;

export class MapViewport {
  readonly #scroller: HTMLElement;
  readonly #content: HTMLElement;
  readonly #map: PlacedMap;
  #scale = 1;

  /** `scroller` is the scroll container of `content`. */
  constructor(scroller: HTMLElement, content: HTMLElement, map: PlacedMap) {
    this.#scroller = scroller;
    this.#content = content;
    this.#map = map;
    this.#setScale(getInitialScale(map, this.#getViewSize()));
  }

  #getViewSize(): Size {
    const maxHeight = Number.parseFloat(getComputedStyle(this.#scroller).maxHeight);
    return { width: this.#scroller.clientWidth, height: maxHeight || innerHeight };
  }

  #setScale(scale: number): void {
    this.#scale = scale;
    this.#content.style.setProperty('zoom', String(scale));
  }

  /** `anchor` is the point that stays fixed, in px from the view's top left corner. Defaults to the center. */
  zoom(multiplier: number, anchor = { x: this.#scroller.clientWidth / 2, y: this.#scroller.clientHeight / 2 }): void {
    const scale = Math.min(scaleLimits.max, Math.max(scaleLimits.min, this.#scale * multiplier));
    const factor = scale / this.#scale;
    const { scrollLeft, scrollTop } = this.#scroller;
    this.#setScale(scale);
    this.#scroller.scrollTo(
      getScrollAfterZoom(scrollLeft, anchor.x, factor),
      getScrollAfterZoom(scrollTop, anchor.y, factor),
    );
  }

  zoomIn(): void {
    this.zoom(zoomStep);
  }
  zoomOut(): void {
    this.zoom(1 / zoomStep);
  }

  zoomToFit(): void {
    const { width, height } = this.#getViewSize();
    this.#setScale(Math.min(scaleLimits.start, width / this.#map.width, height / this.#map.height));
  }

  /** Scrolls an element of the map into view without scrolling the page. */
  reveal(element: Element): void {
    const viewRect = this.#scroller.getBoundingClientRect();
    const { left, right, top, bottom } = element.getBoundingClientRect();
    this.#scroller.scrollBy(
      left < viewRect.left || right > viewRect.right ? (left + right - viewRect.left - viewRect.right) / 2 : 0,
      top < viewRect.top || bottom > viewRect.bottom ? (top + bottom - viewRect.top - viewRect.bottom) / 2 : 0,
    );
  }

  /** Pans the map. One step is a quarter of the view. */
  pan(stepsRight: number, stepsDown: number): void {
    const { clientWidth, clientHeight } = this.#scroller;
    this.#scroller.scrollBy({
      left: (stepsRight * clientWidth) / 4,
      top: (stepsDown * clientHeight) / 4,
      behavior: 'smooth',
    });
  }

  /** Handles pointer input until `signal` is aborted. */
  listen(signal: AbortSignal): void {
    const scroller = this.#scroller;
    const toViewPoint = (x: number, y: number): { x: number; y: number } => {
      const { left, top } = scroller.getBoundingClientRect();
      return { x: x - left, y: y - top };
    };
    scroller.addEventListener(
      'wheel',
      (event) => {
        if (!event.ctrlKey && !event.metaKey) return;
        event.preventDefault();
        const steps = Math.min(1, Math.max(-1, -event.deltaY / wheelDeltaPerStep));
        this.zoom(zoomStep ** steps, toViewPoint(event.clientX, event.clientY));
      },
      { signal, passive: false },
    );
    let lastPinchDistance = 0;
    const handlePinch = (event: TouchEvent): void => {
      const [firstTouch, secondTouch] = event.touches;
      if (firstTouch === undefined || secondTouch === undefined) return;
      event.preventDefault();
      const distance = Math.hypot(firstTouch.clientX - secondTouch.clientX, firstTouch.clientY - secondTouch.clientY);
      const middle = toViewPoint(
        (firstTouch.clientX + secondTouch.clientX) / 2,
        (firstTouch.clientY + secondTouch.clientY) / 2,
      );
      if (event.type === 'touchmove') this.zoom(distance / Math.max(1, lastPinchDistance), middle);
      lastPinchDistance = distance;
    };
    scroller.addEventListener('touchstart', handlePinch, { signal, passive: false });
    scroller.addEventListener('touchmove', handlePinch, { signal, passive: false });
    installDragPanning(scroller, signal);
  }
}

/** Pans the map by dragging. Handles only the mouse, because touch already scrolls natively. */
function installDragPanning(scroller: HTMLElement, signal: AbortSignal): void {
  let dragStart: { readonly x: number; readonly y: number; readonly left: number; readonly top: number } | null = null;
  let hasDragged = false;
  scroller.addEventListener(
    'pointerdown',
    ({ pointerType, button, clientX: x, clientY: y }) => {
      hasDragged = false;
      if (pointerType === 'mouse' && button === 0)
        dragStart = { x, y, left: scroller.scrollLeft, top: scroller.scrollTop };
    },
    { signal },
  );
  addEventListener(
    'pointermove',
    ({ clientX, clientY }) => {
      if (dragStart === null) return;
      const [x, y] = [clientX - dragStart.x, clientY - dragStart.y];
      hasDragged ||= Math.hypot(x, y) > dragThresholdPx;
      if (hasDragged) scroller.scrollTo(dragStart.left - x, dragStart.top - y);
    },
    { signal },
  );
  addEventListener('pointerup', () => (dragStart = null), { signal });
  // Suppress native link dragging, and the click at the end of a drag.
  scroller.addEventListener('dragstart', (event) => event.preventDefault(), { signal });
  scroller.addEventListener('click', (event) => hasDragged && event.preventDefault(), { signal, capture: true });
}
