// The icons of `<headwater-player>`: paths within 24 by 24.

export const ICONS = {
  play: 'M8 5v14l11-7z',
  pause: 'M6 5h4v14H6zM14 5h4v14h-4z',
  replay: 'M12 5V1L7 6l5 5V7a6 6 0 1 1-6 6H4a8 8 0 1 0 8-8z',
  loud: 'M3 9h4l5-4v14l-5-4H3zM14.5 8.5a4.5 4.5 0 0 1 0 7zM16 4.5a8.3 8.3 0 0 1 0 15v-2.2a6.3 6.3 0 0 0 0-10.6z',
  muted: 'M3 9h4l5-4v14l-5-4H3zM16 8.6l2 2 2-2 1.4 1.4-2 2 2 2-1.4 1.4-2-2-2 2-1.4-1.4 2-2-2-2z',
  pip: 'M2 4h20v16H2zM4 6v12h16V6zM11 11h7v5h-7z',
  full: 'M4 4h6v2H6v4H4zM14 4h6v6h-2V6h-4zM4 14h2v4h4v2H4zM18 14h2v6h-6v-2h4z',
  leaveFull: 'M8 4h2v6H4V8h4zM14 4h2v4h4v2h-6zM4 14h6v6H8v-4H4zM14 14h6v2h-4v4h-2z',
  quality: 'M3 7h10V4h2v8h-2V9H3zM17 7h4v2h-4zM3 15h4v2H3zM9 12h2v3h10v2H11v3H9z',
  language: 'M3 4h18v13H9l-4 4v-4H3zM5 6v9h14V6zM7 9h2v3H7zM11 7.5h2v6h-2zM15 9h2v3h-2z',
};
