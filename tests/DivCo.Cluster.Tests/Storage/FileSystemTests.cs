using DivCo.Cluster.Storage;

namespace DivCo.Cluster.Tests.Storage;

/// <summary>File systems that don't support all calls, such as exFAT, Lustre and mounted cloud storage.</summary>
public sealed class FileSystemTests : IDisposable
{
    private const uint NotPermitted = 1,
        InvalidArgument = 22,
        NotImplemented = 38;

    private readonly TemporaryFolder _folder = new();

    public void Dispose() => _folder.Dispose();

    [Fact]
    public void Records_need_no_hard_links() => RefusedCalls.Run(RefusedCalls.Link, NotPermitted, () =>
        {
            var store = new FolderStore(_folder.Path);
            var key = new RecordKey("a", "b");
            Assert.True(store.TryWrite(key, 0, [1]));
            Assert.True(store.TryWrite(key, 1, [2]));
            Assert.False(store.TryWrite(key, 1, [3]));
            Assert.Equal([2], store.Read(key).Value);
        });

    [Fact]
    public void A_run_notices_a_file_system_that_cannot_keep_records()
    {
        Assert.Null(RecordsFolder.FindDiskProblem(Path.Combine(_folder.Path, "records")));
        RefusedCalls.Run(RefusedCalls.Link, InvalidArgument, () =>
            Assert.NotNull(RecordsFolder.FindDiskProblem(Path.Combine(_folder.Path, "records")))
        );
    }

    [Fact]
    public void Without_file_locks_the_message_names_each_folder_and_the_option() =>
        RefusedCalls.Run(RefusedCalls.Flock, NotImplemented, () =>
        {
            var results = Path.Combine(_folder.Path, "results");
            var data = Path.Combine(_folder.Path, "data");
            var refusal = Assert.Throws<FolderStoreException>(() => RecordsFolder.Choose(results, data));
            Assert.Equal(4, refusal.Message.Split("file locks don't work").Length);
            Assert.Contains($"{data}/records: ", refusal.Message, StringComparison.Ordinal);
            Assert.EndsWith("divco serve --records FOLDER", refusal.Message, StringComparison.Ordinal);
        });
}
