using DivCo.Api.V1;

namespace DivCo.Cluster.Results;

/// <summary>One message of a download: a file to send, or the reason why something is left out.</summary>
/// <param name="Content">The open file, valid until the next item is taken. Null if the item is left out.</param>
internal sealed record DownloadItem(FileChunk Header, Stream? Content = null);
