namespace DivCo.Cluster.Storage;

/// <summary>Thrown if the records folder or a record can't be used. The message names the file and the reason.</summary>
internal sealed class FolderStoreException(string message, Exception? inner = null) : IOException(message, inner);
