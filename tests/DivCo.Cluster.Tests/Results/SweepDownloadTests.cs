using System.Security.Cryptography;
using DivCo.Api.V1;
using DivCo.Cluster.Results;
using DivCo.Cluster.Tests.Sweeps;
using DivCo.Cluster.Tests.Trials;
using DivCo.Engine.Checkpoints;
using DivCo.Formats;

namespace DivCo.Cluster.Tests.Results;

/// <summary>Tests of what a download has, and of what it names, while its sweep goes on.</summary>
public sealed class SweepDownloadTests : IDisposable
{
    private readonly TrainedFolder _results = new();
    private readonly SweepFolder _sweep;
    private readonly SweepDownload _download;

    public SweepDownloadTests()
    {
        _sweep = _results.Options.GetSweepFolder("s");
        _download = new SweepDownload(_sweep);
    }

    public void Dispose() => _results.Dispose();

    [Fact]
    public void An_outsider_gets_the_results_without_logs_configs_and_code()
    {
        var log = _sweep.GetTrial(0).GetLog("north");
        Directory.CreateDirectory(Path.GetDirectoryName(log)!);
        Array.ForEach([log, _sweep.Reads, _sweep.TrialTable], path => File.WriteAllText(path, "text"));
        var download = new SweepDownload(_sweep) { IsForOutsider = true };
        var code = $"{new string('a', 64)}.bundle";

        var headers = Receive(download.ListResults("").Concat(download.ListUploads([code])));

        var withheld = headers.Where(header => header.LeftOut.Contains("team", StringComparison.Ordinal));
        Assert.Equal([code, "north.jsonl", "reads.json"], withheld.Select(one => Path.GetFileName(one.File)).Order());
        Assert.Contains(headers, header => header is { File: "s/trials.csv", LeftOut: "" });
        Assert.DoesNotContain(Receive(_download.ListResults("")), header => header.LeftOut != "");
    }

    [Fact]
    public void Each_trial_has_complete_checkpoints_even_if_the_sweep_replaces_them_during_the_download()
    {
        var step = 0;
        var files = 0;
        Advance();
        var headers = Receive(_download.ListResults(""), afterEach: () =>
        {
            if (++files % 7 == 1)
            {
                Advance();
            }
        });

        Assert.DoesNotContain(headers, header => header.LeftOut != "");
        Assert.All([0, 1], (int trial) =>
        {
            var checkpoints = headers
                .Where(header => header.File.StartsWith($"s/trials/{trial}/checkpoints/", StringComparison.Ordinal))
                .CountBy(header => Path.GetDirectoryName(header.File)!);
            Assert.Equal([5, 5], checkpoints.Select(checkpoint => checkpoint.Value));
        });

        void Advance()
        {
            step += 2;
            foreach (var trial in (int[])[0, 1])
            {
                var folder = Path.GetDirectoryName(Save(trial, step - 1))!;
                Save(trial, step);
                Directory.Delete(_sweep.GetTrial(trial).Samples, recursive: true);
                foreach (var old in Directory.GetDirectories(folder).Order(StringComparer.Ordinal).SkipLast(2))
                {
                    Directory.Delete(old, recursive: true);
                }
            }
        }
    }

    [Fact]
    public void A_checkpoint_that_appears_before_its_turn_is_sent_but_new_pictures_do_not_prolong_the_download()
    {
        Directory.CreateDirectory(_sweep.GetTrial(0).Samples);
        var items = _download.ListResults("");
        var checkpoint = Name(Save(0, 1));
        Assert.Equal(
            Enumerable.Repeat(checkpoint, 5),
            Receive(items).Select(header => Path.GetDirectoryName(header.File))
        );
    }

    [Fact]
    public void Of_many_checkpoints_the_newest_come_first_and_a_dropped_one_is_named()
    {
        var checkpoints = Enumerable.Range(1, 34).Select(step => Save(0, step)).ToList();
        var headers = Receive(_download.ListResults("trials/0/checkpoints"), afterEach: () =>
        {
            if (Directory.Exists(checkpoints[0]))
            {
                Directory.Delete(checkpoints[0], recursive: true);
            }
        });

        Assert.StartsWith(Name(checkpoints[^1]), headers[0].File, StringComparison.Ordinal);
        Assert.Equal(33 * 5, headers.Count(header => header.LeftOut == ""));
        Assert.Equal([(Name(checkpoints[0]), false)], ListLeftOut(headers));
    }

    [Fact]
    public async Task Whatever_is_damaged_missing_foreign_or_behind_a_link_is_named()
    {
        var damaged = Save(0, 1);
        var partial = Save(0, 2);
        var intact = Save(0, 3);
        File.AppendAllText(Path.Combine(damaged, "weights.safetensors"), " ");
        File.Delete(Path.Combine(partial, "optimizer.safetensors"));
        File.WriteAllText(Path.Combine(intact, "notes.txt"), "");
        Directory.CreateDirectory(_sweep.GetTrial(0).GetCheckpoint(".writing-1"));
        Directory.CreateSymbolicLink(_sweep.GetTrial(1).Root, _sweep.GetTrial(0).Root);
        Assert.True(new CheckpointFolder(_sweep.Sources).TryKeep(intact, "3-abc"));

        var headers = Receive(_download.ListResults(""));
        Assert.Equal(
            [($"{Name(intact)}/notes.txt", false), (Name(partial), true), (Name(damaged), true), ("s/trials/1", true)],
            ListLeftOut(headers)
        );
        Assert.Equal(
            3 + 5,
            headers.Count(header =>
                header.LeftOut == "" && !header.File.Contains("/samples/", StringComparison.Ordinal)
            )
        );
        Assert.Throws<OutsideFolderException>(() => _download.ListResults("trials/1/checkpoints"));

        // The sweep drops step 4 between the two questions.
        Queue<IEnumerable<string>> kept = new([
            ["step-000003-e4", "step-000004-e4", "step-000005-e4"],
            ["step-000005-e4"],
        ]);
        var lost = await _download.FindLost(0, () => Task.FromResult(kept.Dequeue()));
        Assert.Equal([("s/trials/0/checkpoints/step-000005-e4", true)], ListLeftOut(Receive(lost)));
    }

    [Fact]
    public void Uploads_are_sent_only_if_they_match_their_names()
    {
        var names = Enumerable
            .Range(0, 3)
            .Select(i => $"{Convert.ToHexStringLower(SHA256.HashData([(byte)i]))}.bundle")
            .ToList();
        Directory.CreateDirectory(_sweep.Results.Uploads);
        File.WriteAllBytes(_sweep.Results.GetUpload(names[0]), [0]);
        File.WriteAllBytes(_sweep.Results.GetUpload(names[1]), [7]);

        var headers = Receive(_download.ListUploads([.. names, names[0]]));
        Assert.Equal(names.Select(name => $".uploads/{name}"), headers.Select(header => header.File));
        Assert.Equal([false, true, true], headers.Select(header => header.Lost));
        Assert.All(new SweepDownload(_sweep) { IsForViewer = true }.ListUploads(names), item =>
            Assert.Equal((null, false), (item.Content, item.Header.Lost))
        );
    }

    private static List<(string File, bool Lost)> ListLeftOut(List<FileChunk> headers) =>
        [.. headers.Where(header => header.LeftOut != "").Select(header => (header.File, header.Lost))];

    /// <summary>Reads each file after the sweep has had its turn, and checks it against its header.</summary>
    private static List<FileChunk> Receive(IEnumerable<DownloadItem> items, Action? afterEach = null)
    {
        List<FileChunk> headers = [];
        foreach (var (header, content) in items)
        {
            afterEach?.Invoke();
            content?.Position = 0;
            Assert.Equal(header.Sha256, content is null ? "" : Convert.ToHexStringLower(SHA256.HashData(content)));
            headers.Add(header);
        }

        return headers;
    }

    private string Save(int trial, int step) =>
        _results.Write(new TrialId("s", trial), Specs.Random().Trial, step).Path;

    private string Name(string path) => Path.GetRelativePath(_sweep.Results.Root, path);
}
