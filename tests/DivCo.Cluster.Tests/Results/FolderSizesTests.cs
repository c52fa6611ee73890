using DivCo.Api.V1;
using DivCo.Cluster.Results;
using DivCo.Formats;
using Microsoft.Extensions.Time.Testing;

namespace DivCo.Cluster.Tests.Results;

public sealed class FolderSizesTests : IDisposable
{
    private readonly TemporaryFolder _folder = new();
    private readonly FakeTimeProvider _time = new();
    private readonly FolderSizes _sizes;

    public FolderSizesTests() => _sizes = new(_time);

    public void Dispose() => _folder.Dispose();

    [Fact]
    public async Task A_sweep_has_the_size_of_its_own_files_and_none_without_a_folder()
    {
        Write("s/.hidden", 3);
        Write("s/trials/0/weights", 40);
        Write("other/large", 500);
        Directory.CreateSymbolicLink(Path.Combine(_folder.Path, "s/link"), Path.Combine(_folder.Path, "other"));
        Assert.Equal(43, await Measure("s", revision: 1));
        Assert.Null(await Measure("gone", revision: 1));
    }

    [Fact]
    public async Task A_folder_is_read_again_soon_after_a_change_of_its_sweep_and_rarely_without()
    {
        Write("s/a", 1);
        Assert.Equal(1, await Measure("s", revision: 1));
        Write("s/b", 20);
        Assert.Equal(1, await Measure("s", revision: 2));
        _time.Advance(TimeSpan.FromMinutes(1));
        Assert.Equal(1, await Measure("s", revision: 1));
        Assert.Equal(21, await Measure("s", revision: 2));
        Write("s/c", 300);
        _time.Advance(TimeSpan.FromMinutes(10));
        Assert.Equal(321, await Measure("s", revision: 2));
    }

    private void Write(string name, int bytes)
    {
        var path = Path.Combine(_folder.Path, name);
        Directory.CreateDirectory(Path.GetDirectoryName(path)!);
        File.WriteAllBytes(path, new byte[bytes]);
    }

    private async Task<long?> Measure(string id, ulong revision)
    {
        var sweep = new Sweep
        {
            Id = id,
            Status = new() { Revision = revision },
        };
        await _sizes.AddTo([sweep], new ResultsLayout(_folder.Path));
        return sweep.Status.HasDiskBytes ? sweep.Status.DiskBytes : null;
    }
}
