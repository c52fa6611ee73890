namespace DivCo.Cluster.Storage;

internal readonly record struct JournalBatch(long Number, byte[] Content);
