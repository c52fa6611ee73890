using System.Security.Cryptography;
using DivCo.Api.V1;
using DivCo.EndToEnd.Tests.Processes;
using DivCo.Formats;
using Google.Protobuf;
using Grpc.Core;

namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Tests of uploads and downloads between a cluster and a client that shares no folder with it.</summary>
[Trait("speed", "long")]
public sealed class TransferTests
{
    private const int MiB = 1 << 20;
    private const string Searching = """
        apiVersion: divco/v1
        kind: Sweep
        metadata: {name: photos}
        spec:
          method: grid
          parameters:
            model.image_size: {values: [32, 64]}
          trial:
            task: paired
            dataset: {name: image-folder, path: photos, input_half: right, validation: 0}
            model: {width: 2, channels: 1}
            batch_size: 2
            negatives: 2
            steps: 2
            checkpoint: {every: 2}
            evaluation: {samples: 100}
        """;

    /// <summary>Its pack has 1 MiB for each image.</summary>
    private const string Large = """
        apiVersion: divco/v1
        kind: Sweep
        metadata: {name: large}
        spec:
          trial:
            dataset: {name: image-folder, path: photos, load_size: 1024, validation: 0}
            model: {width: 2, image_size: 32, channels: 1}
            batch_size: 2
            negatives: 2
            steps: 2
        """;

    private static CancellationToken Cancel => TestContext.Current.CancellationToken;

    [Fact]
    public async Task Photos_go_in_and_a_sweep_with_the_hashes_of_a_local_run_comes_out()
    {
        await using var scenario = new Scenario();
        var laptop = new Laptop(scenario, Searching, images: 8);
        Draw(Path.Combine(scenario.Folder, "photos"), images: 6); // other images at the same path
        Draw(Path.Combine(scenario.Folder, "sets", "shared"), images: 6);
        var local = await laptop.TrainLocally();
        await scenario.Server("worker", options: ["--role", "silo", "--datasets", "sets"]);
        await scenario.Server("gateway", devices: 0, options: ["--role", "gateway"]);

        var submitted = await laptop.Run("submit", "sweep.yaml", "--id", "mine");
        var watched = await laptop.Run("watch", "mine");
        var sweep = await scenario.Sweep("mine").WaitForSuccess();
        Assert.Equal(Results(local), Results(sweep));
        Assert.All([submitted.Output, watched.Output], text => Assert.Mentions(text, "download mine"));
        Assert.DoesNotContain("results/mine", watched.Output, StringComparison.Ordinal);
        await laptop.Run("generate", "mine", "--count", "1", "--output-dir", "from-the-folder");

        // Another size needs other packs, which extend sends.
        laptop.Write("sweep.yaml", Searching.Replace("[32, 64]", "[32, 64, 128]"));
        await laptop.Run("extend", "mine", "sweep.yaml");
        Assert.Equal(3, (await scenario.Sweep("mine").WaitForSuccess()).Status.Counts.Succeeded);
        GreyPng.Write(Path.Combine(laptop.Folder, "photos", "train", "0.png"), shade: 255, width: 64);
        Assert.Mentions((await laptop.Run(1, "extend", "mine", "sweep.yaml")).Errors, "dataset.path", "SHA-256");

        // The server doesn't hand out an upload that was damaged on its disk.
        InvertAByteOfEachPack();
        Assert.Mentions((await laptop.Run(1, "download", "mine", "--to", "partial")).Errors, ".pack", "damaged");
        InvertAByteOfEachPack();

        // The download needs neither the cluster nor the photos.
        await laptop.Run("download", "mine");
        Assert.Equal(
            HashFiles(Path.Combine(scenario.Results, "mine")),
            HashFiles(Path.Combine(laptop.Folder, "results", "mine"))
        );
        await laptop.Run(1, "download", "mine");
        Directory.Delete(Path.Combine(laptop.Folder, "photos"), recursive: true);
        await laptop.Run("generate", "results/mine", "--count", "1");
        await laptop.Run("export", "results/mine");
        var evaluated = await laptop.Run(
            "evaluate",
            "mine/1@last",
            "--results",
            "results",
            "--metrics",
            "l1_error",
            "--samples",
            "100",
            "--output",
            "json"
        );
        Assert.Equal(
            Results(sweep)[1].Error,
            evaluated.Json.GetProperty("figures").GetProperty("l1_error").GetDouble()
        );

        // Only the worker has the cluster's own data sets.
        laptop.Write("sweep.yaml", Searching.Replace("path: photos", "path: shraed"));
        Assert.Mentions((await laptop.Run(1, "submit", "sweep.yaml")).Errors, "dataset.path", "sets/shraed");
        laptop.Write("sweep.yaml", Searching.Replace("path: photos", "path: shared"));
        await laptop.Run("submit", "sweep.yaml", "--id", "shared");
        await scenario.Sweep("shared").WaitForSuccess();

        void InvertAByteOfEachPack()
        {
            foreach (var pack in Directory.GetFiles(Path.Combine(scenario.Results, ".uploads"), "*.pack"))
            {
                var bytes = File.ReadAllBytes(pack);
                bytes[100] ^= 0xff;
                File.WriteAllBytes(pack, bytes);
            }
        }
    }

    [Fact]
    public async Task Patches_travel_too()
    {
        await using var scenario = new Scenario();
        var spec = Searching.Replace("[32, 64]", "[32]").Replace("path: photos", "path: photos, crop: random");
        var laptop = new Laptop(scenario, spec, images: 8);
        await scenario.Server("only");

        var local = await laptop.TrainLocally();
        await laptop.Run("submit", "sweep.yaml", "--id", "patches");
        Assert.Equal(Results(local), Results(await scenario.Sweep("patches").WaitForSuccess()));
        await laptop.Run("download", "patches");
        await laptop.Run("evaluate", "results/patches", "--metrics", "l1_error", "--samples", "100");
    }

    [Fact]
    public async Task Transfers_continue_after_kills_and_send_nothing_twice()
    {
        await using var scenario = new Scenario();
        var laptop = new Laptop(scenario, Large, images: 100);
        await scenario.Server("worker", options: ["--role", "silo"]);
        var north = await scenario.Server("north", devices: 0, options: ["--role", "gateway"]);
        var south = await scenario.Server("south", devices: 0, options: ["--role", "gateway"]);
        using var port = new PortForward(north.Address) { Limit = 30 * MiB };
        scenario.Environment["DIVCO_TOKEN"] = LocalKey.Find(north.Address)!;
        string[] submit = ["submit", "sweep.yaml", "--id", "mine", "--server", port.Address];

        // Kill the client, and then the gateway, while a second client waits for the same pack.
        var first = laptop.Start(submit);
        await Deadline.Until("a part", () => port.Bytes >= port.Limit, instead: first.ToString);
        await first.Kill();
        port.Limit = 60 * MiB;
        var second = laptop.Start(submit);
        await Deadline.Until("a longer part", () => port.Bytes >= port.Limit, instead: second.ToString);
        var part = new FileInfo(Assert.Single(Uploads(scenario, "*.part")));
        var header = new FileChunk
        {
            File = ".pack",
            Sha256 = part.Name[..64],
            Size = 1,
        };
        Assert.Equal(StatusCode.Aborted, await Upload(south, header, [1]));
        var third = laptop.Start("submit", "sweep.yaml", "--id", "other", "--server", $"{south.Address}");
        await north.Kill();
        port.Target = south.Address;
        port.Limit = long.MaxValue;
        Assert.True(await second.WaitForExit() == 0, $"{second}");
        Assert.True(await third.WaitForExit() == 0, $"{third}");
        Assert.InRange(port.Bytes, 60 * MiB, 110 * MiB);
        Assert.Equal(
            Hashes.From(await scenario.Sweep("mine").WaitForSuccess()),
            Hashes.From(await scenario.Sweep("other").WaitForSuccess())
        );
        Assert.Equal([".images", ".pack", ".pack"], Uploads(scenario, "*").Select(Path.GetExtension).Order());

        var before = port.Bytes;
        await laptop.Run([.. submit, "--resume"]);
        Assert.InRange(port.Bytes - before, 0, MiB);

        // Kill a download, and damage a file that it has received.
        port.Limit = (before = port.Bytes) + (60 * MiB);
        string[] download = ["download", "mine", "--server", port.Address];
        var killed = laptop.Start(download);
        await Deadline.Until("half of the download", () => port.Bytes >= port.Limit, instead: killed.ToString);
        await killed.Kill();
        port.Limit = long.MaxValue;
        var received = new DirectoryInfo(Path.Combine(laptop.Folder, "results")).GetFiles(
            "*",
            SearchOption.AllDirectories
        );
        var damaged = received.First(file => file.Length is > 0 and < MiB);
        await File.WriteAllBytesAsync(damaged.FullName, new byte[damaged.Length], Cancel);
        await laptop.Run(download);
        Assert.InRange(port.Bytes - before, 100 * MiB, 125 * MiB);
        Assert.Equal(
            HashFiles(Path.Combine(scenario.Results, "mine")),
            HashFiles(Path.Combine(laptop.Folder, "results", "mine"))
        );
        Assert.Equal(
            HashFiles(Path.Combine(scenario.Results, ".uploads")),
            HashFiles(Path.Combine(laptop.Folder, "results", ".uploads"))
        );

        // The packs go with the last sweep that uses them.
        await laptop.Run("delete", "mine", "--yes");
        await laptop.Run("delete", "other", "--yes");
        Array.ForEach(Uploads(scenario, "*"), file => File.SetLastWriteTimeUtc(file, DateTime.UnixEpoch));
        await north.Start();
        await Deadline.Until("the uploads to go", () => Uploads(scenario, "*") is []);
    }

    [Fact]
    public async Task Wrong_bytes_and_too_many_are_refused_and_leave_nothing_behind()
    {
        await using var scenario = new Scenario();
        scenario.Environment["DIVCO_CACHE"] = Path.Combine(scenario.Folder, "cache");
        Draw(Path.Combine(scenario.Folder, "photos"), images: 4);
        var server = await scenario.Server("only", devices: 0, options: ["--upload-gigabytes", "0.01"]);

        // This server sees the folder, so nothing is sent.
        (await scenario.Run("submit", scenario.Write("sweep.yaml", Large.Replace("1024", "32")))).MustSucceed();
        Assert.Empty(Uploads(scenario, "*"));
        var packs = Directory.GetFiles(Path.Combine(scenario.Folder, "cache", "packs"), "*.pack");
        var path = packs.MaxBy(file => new FileInfo(file).Length)!; // the other one has the test images
        var pack = await File.ReadAllBytesAsync(path, Cancel);
        var header = new FileChunk
        {
            File = "a.pack",
            Size = (ulong)pack.Length,
            Sha256 = Path.GetFileName(path)[..64],
        };

        // The pixels, and each field of the index. These are fewer calls than the server allows at once.
        for (var at = 0; at < pack.Length; at += at < 4 * 1024 ? 512 : 4)
        {
            var changed = pack.ToArray();
            changed[at] ^= 0x80;
            Assert.Equal((at, StatusCode.DataLoss), (at, await Upload(server, header, changed)));
        }

        var list = """{"key": {"pack": "../../photos", "sha256": "", "crop": false, "skipped": []}}"""u8.ToArray();
        var listHeader = new FileChunk
        {
            File = "a.images",
            Size = (ulong)list.Length,
            Sha256 = Convert.ToHexStringLower(SHA256.HashData(list)),
        };
        Assert.Equal(StatusCode.DataLoss, await Upload(server, listHeader, list));
        Assert.Equal(StatusCode.DataLoss, await Upload(server, new(header) { Sha256 = listHeader.Sha256 }, pack));
        FileChunk[] refused =
        [
            new(header) { Sha256 = $"../{header.Sha256[3..]}" },
            new(header) { File = "a.sh" },
            new(header) { Size = 10_000_001 },
            new(header) { Size = ulong.MaxValue },
            new(header) { File = "a.bundle", Size = 10_000_001 },
        ];
        foreach (var one in refused)
        {
            Assert.Equal(StatusCode.FailedPrecondition, await Upload(server, one, pack));
        }

        Assert.Empty(Uploads(scenario, "*"));
        Assert.Equal(StatusCode.OutOfRange, await Upload(server, header, [.. pack, 0]));

        // Somebody leaves a wrong part under the name of the pack.
        Assert.Equal(StatusCode.OutOfRange, await Upload(server, header, new byte[100]));
        Assert.Equal(StatusCode.OK, await Upload(server, header, pack));

        // The stored pack gets damaged, and the next upload replaces it.
        await File.WriteAllBytesAsync(Assert.Single(Uploads(scenario, "*")), [(byte)~pack[0], .. pack[1..]], Cancel);
        Assert.Equal(StatusCode.OK, await Upload(server, header, pack));
        Assert.Equal(pack, await File.ReadAllBytesAsync(Assert.Single(Uploads(scenario, "*")), Cancel));
    }

    [Fact]
    public async Task Extend_sends_another_folder_ranges_are_refused_and_viewers_get_no_images()
    {
        await using var scenario = new Scenario();
        scenario.Environment["DIVCO_CACHE"] = Path.Combine(scenario.Folder, "cache");
        Draw(Path.Combine(scenario.Folder, "photos"), images: 4);
        Draw(Path.Combine(scenario.Folder, "scans"), images: 5);
        var submitter = await CreateToken("submitter");
        var viewer = await CreateToken("viewer");
        await scenario.Server("only", options: ["--tokens", scenario.TokenFile()]);
        scenario.Environment["DIVCO_TOKEN"] = submitter;

        var range = Large
            .Replace(", load_size: 1024", "")
            .Replace(
                "  trial:",
                "  method: random\n  parameters: {dataset.load_size: {distribution: int_uniform, min: 32, max: 40} }\n  limits: {max_trials: 2}\n  trial:"
            );
        var refused = await scenario.Run("submit", scenario.Write("range.yaml", range));
        refused.MustEndWith(2);
        Assert.Mentions(refused.Errors, "parameters", "values", "range");

        var listed = Large
            .Replace(", path: photos, load_size: 1024", "")
            .Replace("  trial:", "  method: grid\n  parameters: {dataset.path: {values: [photos]} }\n  trial:");
        var sweep = await scenario.Submit(listed);
        var more = scenario.Write("more.yaml", listed.Replace("[photos]", "[photos, scans]"));
        (await scenario.Run("extend", sweep.Id, more)).MustSucceed();
        Assert.Equal(2, (await sweep.WaitForSuccess()).Status.Counts.Succeeded);
        (await scenario.Run("download", sweep.Id, "--to", "all")).MustSucceed();
        Assert.Equal(6, Directory.GetFiles(Path.Combine(scenario.Folder, "all", ".uploads")).Length);

        scenario.Environment["DIVCO_TOKEN"] = viewer;
        (await scenario.Run("download", sweep.Id, "--to", "viewed")).MustSucceed();
        Assert.Equal(
            [sweep.Id],
            Directory.GetFileSystemEntries(Path.Combine(scenario.Folder, "viewed")).Select(Path.GetFileName)
        );

        async Task<string> CreateToken(string role) =>
            (await scenario.Run("token", role, "--role", role, "--file", "tokens")).Output.Trim();
    }

    [Fact]
    public async Task A_copied_sweep_does_not_train_while_a_link_leads_out_of_its_folder()
    {
        await using var scenario = new Scenario();
        Draw(Path.Combine(scenario.Folder, "photos"), images: 4);
        await scenario.Server("only");
        var spec = Large.Replace(", load_size: 1024", "");
        var expected = Hashes.From(await (await scenario.Submit(spec, "--id", "first")).WaitForSuccess());
        var thesis = scenario.Write("thesis.txt", "mine");
        var gift = Directory.CreateDirectory(Path.Combine(scenario.Results, "gift", "trials", "0")).FullName;
        File.Copy(
            Path.Combine(scenario.Results, "first", "spec.yaml"),
            Path.Combine(scenario.Results, "gift", "spec.yaml")
        );
        var link = File.CreateSymbolicLink(Path.Combine(gift, "metrics.jsonl"), thesis);

        var sweep = await scenario.Submit(spec, "--id", "gift");
        await sweep.WaitUntil("name the link", now => $"{now}".Contains(link.FullName, StringComparison.Ordinal));
        link.Delete();
        Assert.Equal(expected, Hashes.From(await sweep.WaitForSuccess()));
        Assert.Equal("mine", await File.ReadAllTextAsync(thesis, Cancel));
    }

    /// <summary>Answers each request with the rest of the content in one chunk, whatever the header has announced.</summary>
    private static async Task<StatusCode> Upload(Server server, FileChunk header, byte[] content)
    {
        using var call = new TransferService.TransferServiceClient(server.Calls).Upload(cancellationToken: Cancel);
        try
        {
            await call.RequestStream.WriteAsync(header, Cancel);
            while (await call.ResponseStream.MoveNext(Cancel))
            {
                if (call.ResponseStream.Current.Offset is var offset && offset < header.Size)
                {
                    await call.RequestStream.WriteAsync(
                        new() { Data = ByteString.CopyFrom(content.AsSpan((int)offset)) },
                        Cancel
                    );
                    if ((ulong)content.Length < header.Size)
                    {
                        await call.RequestStream.CompleteAsync();
                    }
                }
            }

            return StatusCode.OK;
        }
        catch (RpcException refused)
        {
            return refused.StatusCode;
        }
    }

    private static List<(string Weights, string State, double Error)> Results(Sweep sweep) =>
        [
            .. sweep
                .Status.Trials.Select(trial => trial.Checkpoint)
                .Select(last => (last.WeightsSha256, last.StateSha256, last.Metrics["l1_error"])),
        ];

    private static string[] Uploads(Scenario scenario, string pattern) =>
        Path.Combine(scenario.Results, ".uploads") is var folder && Directory.Exists(folder)
            ? Directory.GetFiles(folder, pattern)
            : [];

    /// <summary>Leaves out the logs, which may still grow.</summary>
    private static List<string> HashFiles(string folder) =>
        [
            .. from file in Directory.GetFiles(folder, "*", SearchOption.AllDirectories).Order(StringComparer.Ordinal)
            where !file.Contains("/logs/", StringComparison.Ordinal)
            select $"{Path.GetRelativePath(folder, file)} {Convert.ToHexString(SHA256.HashData(File.ReadAllBytes(file)))}",
        ];

    private static void Draw(string folder, int images)
    {
        for (var i = 0; i < images + 2; i++)
        {
            GreyPng.Write(
                Path.Combine(folder, i < images ? "train" : "val", $"{i}.png"),
                (byte)(i * images),
                width: 64
            );
        }
    }

    /// <summary>A client with its own disk: where the servers see the scenario's folder, its commands see <see cref="Folder"/>.</summary>
    private sealed class Laptop
    {
        private readonly Scenario _scenario;

        public Laptop(Scenario scenario, string spec, int images)
        {
            Assert.SkipUnless(Environment.IsPrivilegedProcess, "a client's own mounts need root");
            _scenario = scenario;
            Folder = Path.Combine(scenario.Folder, "laptop");
            scenario.Environment["DIVCO_CACHE"] = Path.Combine(scenario.Folder, "cache");
            Draw(Path.Combine(Folder, "photos"), images);
            Write("sweep.yaml", spec);
        }

        public string Folder { get; }

        public void Write(string name, string text) => File.WriteAllText(Path.Combine(Folder, name), text);

        public DivcoProcess Start(params string[] arguments) =>
            _scenario.Start(
                $"divco {arguments[0]}",
                "unshare",
                [
                    "--mount",
                    "sh",
                    "-c",
                    """mount --bind laptop "$0" && cd "$0" && exec "$@" """,
                    _scenario.Folder,
                    Installation.Divco,
                    .. arguments,
                ]
            );

        /// <summary>Trains the sweep with a cache of its own. It meets no server, so it needs no mounts, which would cost it its warm host.</summary>
        public async Task<Sweep> TrainLocally()
        {
            string[] run = ["run", "laptop/sweep.yaml", "--devices", "cpu:1", "--results", "local", "--output", "json"];
            var cache = KeyValuePair.Create("DIVCO_CACHE", Path.Combine(_scenario.Folder, "local-cache"));
            var process = _scenario.Start("divco run", Installation.Divco, run, node: null, cache);
            Assert.True(await process.WaitForExit(Deadline.Training) == 0, $"{process}");
            return ResultsJson.Read<Sweep>(process.Output.Lines[^1]);
        }

        public Task<CommandResult> Run(params string[] arguments) => Run(0, arguments);

        public async Task<CommandResult> Run(int exitCode, params string[] arguments)
        {
            var process = Start(arguments);
            var result = new CommandResult(
                await process.WaitForExit(Deadline.Training),
                process.Output.Text,
                process.Errors.Text
            );
            result.MustEndWith(exitCode);
            return result;
        }
    }
}
