// Starts playback within the browser's autoplay policy.

/**
 * Plays the video, muted if the browser blocks autoplay with audio. If it blocks that too (phones
 * in power-saving mode), dispatches a `refused` event on the element.
 * @param {HTMLVideoElement} video
 */
export async function playVideo(video) {
  try {
    await video.play();
  } catch (error) {
    // `play()` also rejects when the video is paused or its source changes meanwhile.
    if (!(error instanceof DOMException) || error.name !== 'NotAllowedError') return;
    if (video.muted) {
      video.dispatchEvent(new Event('refused'));
      return;
    }
    video.muted = true;
    await playVideo(video);
  }
}
