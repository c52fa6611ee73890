using System.Security.Cryptography;
using System.Text;
using DivCo.Cluster.Results;
using DivCo.Formats;

namespace DivCo.Cluster.Tests.Server;

/// <summary>Tests of which uploads are removed, and of the room that they take.</summary>
public sealed class UploadFolderTests : IDisposable
{
    private readonly TemporaryFolder _results = new();
    private readonly UploadFolder _uploads;

    public UploadFolderTests() => _uploads = new(_results.Path, TimeProvider.System);

    private static CancellationToken Cancel => TestContext.Current.CancellationToken;

    public void Dispose() => _results.Dispose();

    [Theory]
    [InlineData("spec.yaml")]
    [InlineData("datasets/places.json")]
    [InlineData("decisions.jsonl")]
    public async Task Old_files_go_unless_a_sweep_uses_them_or_they_are_arriving(string mention)
    {
        var pack = Add(".pack");
        var network = Add(".bundle");
        var arriving = Add(".pack.9.part");
        string[] kept = [pack, network, arriving, AddList(pack), Add(".notes"), Add(".pack", days: 0)];
        _ = (AddList(Add(".pack")), Add(".safetensors"), Add(".pack.9.part"), Add(".pack.lock"));
        Write(
            Path.Combine(_results.Path, "Renamed sweep", mention),
            $"/photos@sha256:{kept[3][..64]}\n\"{network[..64]}\""
        );

        using (await _uploads.Lock($"{arriving[..64]}.pack", seconds: 0, Cancel))
        {
            await _uploads.Collect(UploadFolder.UsualAge, Cancel);
        }

        Assert.Equal(kept.Order(), Directory.GetFiles(_uploads.PathOf("")).Select(Path.GetFileName).Order());
    }

    [Fact]
    public async Task Nothing_goes_if_a_sweep_cannot_be_read()
    {
        var pack = Add(".pack");
        Directory.CreateDirectory(Path.Combine(_results.Path, "sweep", "spec.yaml"));
        await Assert.ThrowsAsync<UnauthorizedAccessException>(() => _uploads.Collect(UploadFolder.UsualAge, Cancel));
        Assert.True(File.Exists(_uploads.PathOf(pack)));
    }

    [Fact]
    public async Task A_submission_during_the_cleanup_keeps_its_list_and_packs()
    {
        var pack = Add(".pack");
        var unused = Add(".pack");
        var list = AddList(pack);
        await _uploads.Collect(
            UploadFolder.LeastAge,
            async () => Assert.True(await _uploads.Renew(list, Cancel)),
            Cancel
        );
        Assert.Equal((true, false), (await _uploads.Renew(list, Cancel), await _uploads.Renew(unused, Cancel)));
    }

    [Fact]
    public void A_part_reserves_the_room_for_its_whole_file()
    {
        _ = (Add(".pack.1000.part"), Add(".bundle"));
        Assert.Null(_uploads.FindSpaceProblem(limit: 1001, reserve: 0));
        Assert.NotNull(_uploads.FindSpaceProblem(limit: 1000, reserve: 0));
        Add(".pack.1000000000000000.part");
        Assert.NotNull(_uploads.FindSpaceProblem(long.MaxValue, reserve: 0));
    }

    [Theory]
    [InlineData("trials/0/checkpoints/step-000004-e1/weights.safetensors", true)]
    [InlineData("trials/0/logs/north.jsonl", true)]
    [InlineData("sweep.json.next", false)]
    [InlineData("notes.txt", false)]
    [InlineData("../other/spec.yaml", false)]
    [InlineData("trials/0/checkpoints/.writing-1/../../../../../.bashrc", false)]
    public void A_download_has_only_finished_files_inside_the_sweep(string path, bool isResult) =>
        Assert.Equal(isResult, SweepFolder.IsResult(path));

    private static void Write(string path, string text)
    {
        Directory.CreateDirectory(Path.GetDirectoryName(path)!);
        File.WriteAllText(path, text);
    }

    private string AddList(string pack) =>
        Add(
            ".images",
            text: $$"""{"key": {"pack": "{{pack[..64]}}", "sha256": "{{pack[..64]}}", "crop": false, "skipped": []} }"""
        );

    private string Add(string ending, int days = 2, string? text = null)
    {
        var hash = text is null ? RandomNumberGenerator.GetBytes(32) : SHA256.HashData(Encoding.UTF8.GetBytes(text));
        var name = Convert.ToHexStringLower(hash) + ending;
        Write(_uploads.PathOf(name), text ?? "x");
        File.SetLastWriteTimeUtc(_uploads.PathOf(name), TimeProvider.System.GetUtcNow().UtcDateTime.AddDays(-days));
        return name;
    }
}
