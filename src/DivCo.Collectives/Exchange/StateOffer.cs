namespace DivCo.Collectives.Exchange;

/// <summary>A worker's training state, which new workers can copy. It doesn't change until the offer ends.</summary>
/// <param name="Source">Device id of the worker.</param>
/// <param name="Bytes">Number of bytes in all pieces.</param>
/// <param name="Pieces">
/// Copies of the state's bytes, made as they are enumerated. Each transfer enumerates them anew, on any threads. A piece must stay valid until its
/// transfer takes the next one, even if the offer has ended.
/// </param>
public sealed record StateOffer(string Source, long Bytes, IEnumerable<ReadOnlyMemory<byte>> Pieces);
