using System.Runtime.InteropServices;
using System.Security.Cryptography;
using System.Text;
using System.Text.Json.Nodes;
using DivCo.Api.V1;
using DivCo.Children;
using DivCo.Cli.Commands;
using DivCo.Cli.Output;
using DivCo.Cli.Spec;
using DivCo.Cluster.Options;
using DivCo.Cluster.Results;
using DivCo.Cluster.Trials;
using DivCo.Engine.Checkpoints;
using DivCo.Formats;
using DivCo.Images;
using DivCo.Images.Folders;
using DivCo.Images.Packs;
using DivCo.Tasks.Data;
using DivCo.Tasks.Gan;
using DivCo.Tasks.Pictures;
using DivCo.Workers;

namespace DivCo.Cli.Tests;

/// <summary>
/// Every kind of file that a command reads, malformed in many ways. The command accepts the file, or prints an error that names it. Where a hash
/// protects a file, the tests correct the hash, as an attacker would.
/// </summary>
public sealed class MalformedFileTests : IDisposable
{
    private const string Summary = """
        {"id": "s", "spec": {"name": "s", "method": "random", "goal": [{"name": "loss_g", "direction": "minimize"}], "tags": ["a"],
          "parameters": {"tau": {"values": [1]}}, "limits": {"max_trials": 2},
          "resources": {"workers": 1}, "trial": {"task": "class_conditional", "dataset": {"name": "modes"}, "steps": 4}},
         "status": {"state": "STATE_STOPPED", "reason": "r", "revision": "3", "submitted_at": "2026-01-02T03:04:05Z", "best": "s/0", "best_value": 1,
          "results": "/r/s", "counts": {"total": 1, "stopped": 1}, "means": [{"trials": [0], "is_baseline": true}], "seed_test": {"rival": 1, "p_value": 0.5}, "verdict": "v", "front": [{"trial_id": "s/0", "values": {"loss_g": 1}}],
          "submitted_by": "alice", "team": "vision", "time_spent": {"queued": 1, "training": 2, "device_seconds": 2},
          "trials": [{"id": "s/0", "parameters": {"tau": 1}, "state": "STATE_STOPPED", "reason": "r", "step": 2, "steps": 4, "rank": 1, "value": 1,
           "metrics": {"loss_g": 1, "image_distance": 2}, "devices": ["d"], "sample": "/r/s/a.png", "collapse": {"step": 1, "reason": "r"},
           "checkpoint": {"trial_id": "s/0", "name": "step-000002-e1", "step": 2, "written_at": "2026-01-02T03:04:05Z"},
           "started_at": "2026-01-02T03:04:05Z", "ended_at": "2026-01-02T03:04:06Z", "repeats": 0, "from": 0,
           "events": [{"at": "2026-01-02T03:04:05Z", "step": 1, "kind": "k", "text": "t"}], "time_spent": {"queued": 1, "training": 2, "repeating": 1}}]}}
        """;

    private readonly TemporaryFolder _folder = new();
    private int _outputs;

    private SweepFolder Sweep => new(At("results/s"));

    private DatasetRequest Request =>
        new("image-folder", Split.Train, 8, 3, DataRoot: null) { Path = At("photos"), Cache = At("cache") };

    public void Dispose() => _folder.Dispose();

    [Fact]
    [Trait("speed", "slow")]
    public Task Sweep_file()
    {
        var valid =
            """
            {"apiVersion": "divco/v1", "kind": "Sweep", "metadata": {"name": "s"}, "spec": {"method": "tpe", "seed": 1,
             "goal": {"loss_g": "minimize"}, "limits": {"max_trials": 4}, "early_terminate": {"type": "asha", "min_steps": 2},
             "parameters": {"tau": {"values": [1, 2]}, "radius": {"distribution": "uniform", "min": 0.1, "max": 1}}, "resources": {"workers": [1, 2]},
             "trial": {"dataset": {"name": "modes"}, "model": {"width": 4, "image_size": [32, 32]}, "steps": 8, "shards": {"data": 2}, "checkpoint": {"every": 2}}}}
            """u8.ToArray();
        return Mutate("sweep.yaml", FileMutations.OfJsonFile(valid, 150), path =>
            SweepFile.Read(path).Errors.Count > 0 ? path : null
        );
    }

    [Fact]
    [Trait("speed", "slow")]
    public Task Picture()
    {
        PictureRow[] rows = [new("row 0", [new("image", Draw: 0, 0, 0, 8, 8)])];
        var png = ImagePng.Encode(new float[3 * 8 * 8], 3, 8);
        var valid = PictureFile.Encode(png, rows);
        return Mutate("step-000002.png", FileMutations.OfBytes(valid, 200), path =>
        {
            var picture = PictureFile.Parse(File.ReadAllBytes(path));
            try
            {
                Thumbnail.Create(picture);
                return null;
            }
            catch (InvalidDataException e)
            {
                return $"{path}: {e.Message}";
            }
        });
    }

    [Fact]
    public Task Pack()
    {
        DrawPhotos("photos/cats");
        var pack = File.ReadAllBytes(ImageFolder.Find(Request).Open().PackPath!);
        var end = pack.Length - 56;
        var start = end - (int)BitConverter.ToInt64(pack, end + 8);
        var samples = pack[..(start - (2 * 56))];
        var rows = pack[samples.Length..start];
        var classes = pack[start..end];
        var mutations = FileMutations
            .OfJsonFile(classes, 80)
            .Select(one => one with { Bytes = Seal(samples, rows, one.Bytes) })
            .Concat(
                FileMutations.OfBytes(rows, 80).Select(one => one with { Bytes = Seal(samples, one.Bytes, classes) })
            )
            .Concat(FileMutations.OfBytes(pack, 80));
        return Mutate("own.pack", mutations, name: "dataset.path", read: path =>
        {
            ReadAsUpload(path, Request);
            return null;
        });
    }

    [Fact]
    public Task Pack_for_a_step()
    {
        var description = """
            {"kind": "pairs", "names": [], "parts": [{"channels": 1, "type": "uint8"}, {"channels": 1, "type": "uint8"}]}
            """;
        var samples = new byte[16];
        var row = PackRow.For(samples.AsSpan(..8), 2);
        var rows = MemoryMarshal.AsBytes<PackRow>([row, row with { Offset = 8 }]).ToArray();
        var json = Encoding.UTF8.GetBytes(description);
        File.WriteAllBytes(At("intact.pack"), Seal(samples, rows, json));
        var request = Request with { Kind = DatasetKind.ImagePairs, Channels = 1 };
        ReadAsUpload(At("intact.pack"), request);
        var mutations = FileMutations
            .OfJsonFile(json, 200)
            .Select(one => one with { Bytes = Seal(samples, rows, one.Bytes) })
            .Concat(FileMutations.OfBytes(rows, 80).Select(one => one with { Bytes = Seal(samples, one.Bytes, json) }));
        return Mutate("own.pack", mutations, name: "dataset.path", read: path =>
        {
            ReadAsUpload(path, request);
            return null;
        });
    }

    [Fact]
    public Task List_of_packs()
    {
        DrawPhotos("photos/cats");
        var (list, packs) = UploadedImages.Prepare([Request]);
        var (sha256, pack) = Assert.Single(packs);
        File.Copy(pack, At($"{sha256}.pack"));
        return Mutate("sent.images", FileMutations.OfJsonFile(list, 80), name: "dataset.path", read: path =>
        {
            FolderReport.Create(Request with { Path = path });
            return null;
        });
    }

    [Fact]
    public Task Reads_of_a_sweep()
    {
        var valid =
            """
            {"reads": [{"kind": "file", "name": "c.json", "digest": "1", "text": "{}", "seconds": null}],
             "constructions": [{"key": "1", "trial": 0, "tensors": "1", "rows": "1"}]}
            """u8.ToArray();
        var found = Loops.SweepReads.Parse(valid).Reads;
        return Mutate("reads.json", FileMutations.OfJsonFile(valid, 100), path =>
        {
            try
            {
                Loops.SweepReads.Read(new(_folder.Path)).FindRefusal(found);
                return null;
            }
            catch (Children.ChildException e)
            {
                return e.Message;
            }
        });
    }

    [Fact]
    public Task Bundle_of_a_step()
    {
        Assert.Null(
            Cluster.Server.TransferService.FindBundleError("train.py:Step", Write("intact", StepBundles.Create()))
        );
        var mutations = FileMutations
            .OfJsonFile(Encoding.UTF8.GetBytes(StepBundles.Description), 100)
            .Select(one => one with { Bytes = StepBundles.Create(one.Bytes) })
            .Concat(FileMutations.OfBytes(StepBundles.Create(), 300));
        return Mutate("bundle", mutations, name: "train.py:Step", read: path =>
            Cluster.Server.TransferService.FindBundleError("train.py:Step", path)
        );
    }

    [Theory]
    [InlineData("manifest.json")]
    [InlineData("trial.json")]
    [InlineData("weights.safetensors")]
    [Trait("speed", "slow")]
    public async Task Checkpoint(string name)
    {
        var folder = new UntrainedCheckpoint { Metrics = { ["loss_g"] = 1 } }.Write(At("model"));
        var manifest = CheckpointManifest.Decode(File.ReadAllBytes(Path.Combine(folder, "manifest.json")));
        var valid = File.ReadAllBytes(Path.Combine(folder, name));
        var mutations = name == "weights.safetensors" ? MutateTensors(valid, 24) : FileMutations.OfJsonFile(valid, 60);

        // If the settings and the weights don't fit each other, nobody knows which file is wrong.
        await FileMutations.AssertHandled(mutations, folder, async bytes =>
        {
            File.WriteAllBytes(Path.Combine(folder, name), bytes);
            var corrected =
                name == "manifest.json" ? CorrectContentHash(bytes) : WithFile(manifest, name, bytes).Encode();
            File.WriteAllBytes(Path.Combine(folder, "manifest.json"), corrected);
            return await Run("export", folder, "--output-dir", At($"out/{_outputs++}"))
                ?? await Run(
                    "generate",
                    folder,
                    "--count",
                    "1",
                    "--devices",
                    "cpu:1",
                    "--output-dir",
                    At($"out/{_outputs++}")
                );
        });
    }

    [Fact]
    public async Task Export_writes_nowhere_else_whatever_the_tensors_are_named()
    {
        var folder = new UntrainedCheckpoint().Write(At("model"));
        var manifest = CheckpointManifest.Decode(File.ReadAllBytes(Path.Combine(folder, "manifest.json")));
        var tensors = CheckpointFolder.LoadWeights(folder, manifest).Weights;
        var mine = Write("mine.safetensors", "mine"u8.ToArray());
        foreach (
            var name in (string[])
                [$"{At("mine")}.weight", "../mine.weight", "sub/mine.weight", "undotted", "generator.", ".weight"]
        )
        {
            var weights = new MemoryStream();
            Safetensors.Write(weights, [.. tensors, new TensorRecord(name, [1], new float[1])]);
            File.WriteAllBytes(Path.Combine(folder, "weights.safetensors"), weights.ToArray());
            File.WriteAllBytes(
                Path.Combine(folder, "manifest.json"),
                WithFile(manifest, "weights.safetensors", weights.ToArray()).Encode()
            );

            Assert.Mentions(
                (await Run("export", folder, "--output-dir", At("exported")))!,
                "weights.safetensors",
                name
            );
            Assert.Equal("mine", File.ReadAllText(mine));
            Assert.Empty(Directory.GetFileSystemEntries(At("exported")));
        }
    }

    [Fact]
    public Task Latents()
    {
        var valid = new MemoryStream();
        Safetensors.Write(valid, [new TensorRecord("latents", [2, 4], new float[8])]);
        return Mutate("latents.safetensors", MutateTensors(valid.ToArray(), 100), path =>
        {
            try
            {
                ImageWriter.ReadLatents(path, latentDim: 4, most: 10);
                return null;
            }
            catch (InvalidDataException)
            {
                return path; // the command adds the path
            }
        });
    }

    [Fact]
    [Trait("speed", "slow")]
    public Task Summary_of_a_sweep()
    {
        WriteSweep();
        var turn = 0;
        string[][] commands =
        [
            ["get", "s/0"],
            ["list"],
            ["why", "s"],
            ["why", "s/0"],
            ["checkpoints", "s/0"],
            ["watch", "s"],
            ["get", "s"],
        ];
        return FileMutations.AssertHandled(
            FileMutations.OfJsonFile(Encoding.UTF8.GetBytes(Summary), 80),
            Sweep.Summary,
            async bytes =>
            {
                File.WriteAllBytes(Sweep.Summary, bytes);

                // The other commands take turns. They also fail if the sweep hasn't succeeded, or has no trial 0.
                var error = await Run("get", "s", "-o", "json", "--results", At("results"));
                await Run([.. commands[turn++ % commands.Length], "--results", At("results")]);
                return error;
            }
        );
    }

    /// <summary>A killed server can leave these files unfinished, so their readers skip what they can't parse.</summary>
    [Theory]
    [InlineData(
        "history",
        "metrics.jsonl",
        """{"trial":"s/0","step":1,"epoch":1,"kind":"losses","metrics":{"loss_g":2},"at":"2026-01-02T03:04:05Z"}"""
    )]
    [InlineData(
        "logs",
        "logs/north.jsonl",
        """{"at":"2026-01-02T03:04:05Z","level":"information","text":"begins","trace_id":"a"}"""
    )]
    [InlineData(
        "checkpoints",
        "checkpoints/step-000002-e1/samples.json",
        """{"manifest_sha256":"HASH","metrics":{"diversity":1},"left_out":{"a":"b"}}"""
    )]
    [Trait("speed", "slow")]
    public async Task File_of_a_trial(string command, string name, string text)
    {
        var valid = Encoding.UTF8.GetBytes(text.Replace("HASH", WriteSweep().ManifestSha256, StringComparison.Ordinal));
        foreach (var (change, bytes) in FileMutations.OfJsonFile(valid, 50))
        {
            Write($"results/s/trials/0/{name}", [.. bytes, (byte)'\n']);
            Assert.Equal((change, null), (change, await Run(command, "s/0", "--results", At("results"))));
        }
    }

    [Fact]
    public Task Skipped_updates()
    {
        var valid =
            """{"step":118,"update":"g","examples":["a.wav","b.wav"],"bad_examples":["b.wav"],"explanation":"It began"}"""u8.ToArray();
        return Mutate("results/s/trials/0/skips.jsonl", FileMutations.OfJsonFile(valid, 50), path =>
        {
            var skips = SkipFile.Read(path);
            Assert.All(skips, skip => Assert.NotEmpty(SkipText.Describe(skip)));
            return skips.Count == 0 ? $"{path} has no valid line" : null;
        });
    }

    [Fact]
    public Task Observations_of_a_call()
    {
        var call = new SweepCall("settings")
        {
            Step = new([new(ObservationKind.Source, "train.py", "1")]),
            Bundles = ["train.py:Step"],
            Inputs = [new(InputUse.Place, "arguments.root", "/a")],
            HasChanged = true,
            Places = new Dictionary<string, string> { ["/a"] = "/b" },
        };
        return Mutate("results/s/call.json", FileMutations.OfJsonFile(call.Encode(), 80), _ =>
        {
            call.ListDifferences(SweepCall.Read(Sweep)!);
            return null;
        });
    }

    [Fact]
    public Task Places_of_images()
    {
        var valid = """[{"name": "/photos", "given": "/photos", "from_sweep": "../../photos"}]"""u8.ToArray();
        return Mutate("results/s/datasets/places.json", FileMutations.OfJsonFile(valid, 80), path =>
        {
            new DatasetPlaces(Sweep).List("/photos", dataRoot: null);
            return null;
        });
    }

    [Fact]
    public void Spec_of_a_sweep_and_note_of_the_records()
    {
        var spec = new SweepSpec
        {
            Name = "s",
            Trial = new TrialSpec { Origin = "1-a", Steps = 2 },
        };
        foreach (var (_, bytes) in FileMutations.OfBytes(Encoding.UTF8.GetBytes(SweepDocument.Write(spec)), 100))
        {
            Write("results/s/spec.yaml", bytes);
            Sweep.ReadOrigin();
            Assert.Mentions(Sweep.FindRefusal(spec) ?? Sweep.SpecPath, Sweep.SpecPath);
        }

        foreach (
            var (_, bytes) in FileMutations.OfJsonFile(
                """{"folder": "/none", "host": "h", "results": "/r"}"""u8.ToArray(),
                60
            )
        )
        {
            Write("results/.divco/records.json", bytes);
            Assert.False(Directory.Exists(RecordsLocation.ReadMarker(Sweep.Results.Root)?.Folder));
        }

        foreach (
            var (_, bytes) in FileMutations.OfJsonFile(
                """{"Pid": 1, "Host": "h", "Sweep": "s", "Gpus": []}"""u8.ToArray(),
                60
            )
        )
        {
            Write("results/.divco/run/a/note", bytes);
            Assert.Null(RunFolder.FindHolder(Sweep));
            Assert.Empty(RunFolder.ListOrphans(Sweep));
        }
    }

    [Theory]
    [InlineData("ca.crt")]
    [InlineData("ca.key")]
    [InlineData("silo.crt")]
    [InlineData("api.key")]
    [Trait("speed", "slow")]
    public async Task Certificate(string name)
    {
        Assert.Null(await Run("certs", "--to", At("certs")));
        var files = TlsFiles.InFolder(At("certs"));
        var pem = File.ReadAllText(At($"certs/{name}"));
        var fields = PemEncoding.Find(pem);
        var inside = FileMutations
            .OfBytes(Convert.FromBase64String(pem[fields.Base64Data]), 30)
            .Select(one =>
                one with
                {
                    Bytes = Encoding.ASCII.GetBytes(PemEncoding.WriteString(pem.AsSpan(fields.Label), one.Bytes)),
                }
            );
        await Mutate(
            $"certs/{name}",
            inside.Concat(FileMutations.OfBytes(Encoding.ASCII.GetBytes(pem), 10)),
            name: At("certs"),
            read: _ =>
            {
                try
                {
                    var now = TimeProvider.System.GetUtcNow();
                    CertificateSet.Read(files, now).Dispose();
                    new CertificateFolder(At("certs")).OpenAuthority(now).Dispose();
                    return null;
                }
                catch (TlsException e)
                {
                    return e.Message;
                }
            }
        );
    }

    private static async Task<string?> Run(params string[] words) =>
        await Divco.RunAsync(words) is { Code: not 0 } failed ? failed.Error : null;

    private static IEnumerable<FileMutation> MutateTensors(byte[] valid, int count)
    {
        var end = 8 + (int)BitConverter.ToInt64(valid);
        return FileMutations.OfJson(valid[8..end], count).Select(Join).Concat(FileMutations.OfBytes(valid, count / 2));

        FileMutation Join(FileMutation header)
        {
            var padding = Enumerable.Repeat((byte)' ', -header.Bytes.Length & 7);
            byte[] padded = [.. header.Bytes, .. padding];
            return header with { Bytes = [.. BitConverter.GetBytes((long)padded.Length), .. padded, .. valid[end..]] };
        }
    }

    /// <summary>Returns a manifest that has the hashes of a changed file.</summary>
    private static CheckpointManifest WithFile(CheckpointManifest manifest, string name, byte[] bytes)
    {
        var files = manifest.Files.ToDictionary();
        files[name] = new CheckpointFile(Convert.ToHexStringLower(SHA256.HashData(bytes)), bytes.Length);
        var weights = files["weights.safetensors"].Sha256;
        var changed = manifest with
        {
            Files = files,
            WeightsSha256 = weights,
            StateSha256 = CheckpointManifest.StateHash(weights, files["optimizer.safetensors"].Sha256, manifest.Step),
        };
        try
        {
            var trial = TrialFile.Read(Encoding.UTF8.GetString(bytes));
            return (changed with { TrialHash = TrialHash.Of(trial) }).WithContentHash();
        }
        catch (InvalidDataException)
        {
            return changed.WithContentHash();
        }
    }

    /// <summary>Gives a manifest its layout and its own hash, if it's still JSON with such a hash.</summary>
    private static byte[] CorrectContentHash(byte[] manifest)
    {
        try
        {
            var json = JsonNode.Parse(manifest)!.AsObject();
            json["content_sha256"] = "";
            json["content_sha256"] = Convert.ToHexStringLower(SHA256.HashData(Encode(json)));
            return Encode(json);
        }
        catch (Exception e)
            when (e
                    is System.Text.Json.JsonException
                        or InvalidOperationException
                        or ArgumentException
                        or NullReferenceException
            )
        {
            return manifest;
        }

        // The serializer doesn't escape the plus sign of a time.
        static byte[] Encode(JsonNode json) =>
            Encoding.UTF8.GetBytes(
                json.ToJsonString(new() { WriteIndented = true }).Replace("\\u002B", "+", StringComparison.Ordinal)
                    + "\n"
            );
    }

    /// <summary>Writes each version of a file, and reads it. Exceptions whose messages a command would print count as its error.</summary>
    /// <param name="name">What the errors must name. Null for the file's name.</param>
    private Task Mutate(
        string file,
        IEnumerable<FileMutation> mutations,
        Func<string, string?> read,
        string? name = null
    ) => FileMutations.AssertHandled(mutations, name ?? Path.GetFileName(file), bytes =>
        {
            try
            {
                return Task.FromResult(read(Write(file, bytes)));
            }
            catch (CommandException e)
            {
                return Task.FromResult<string?>(string.Join('\n', e.Errors));
            }
            catch (Exception e) when (Invocation.IsExpected(e))
            {
                return Task.FromResult<string?>(e.Message);
            }
        });

    private WrittenCheckpoint WriteSweep()
    {
        Write("results/s/sweep.json", Encoding.UTF8.GetBytes(Summary));
        return new CheckpointFolder(Sweep.GetTrial(0).Checkpoints).Write(
            new TrainingSnapshot(2, [], []),
            new CheckpointFacts("s/0", "hash", 1, "cpu", new Dictionary<string, double>())
        );
    }

    /// <summary>Returns a pack of two samples, with a correct footer.</summary>
    private static byte[] Seal(byte[] samples, byte[] rows, byte[] json) =>
        [
            .. samples,
            .. rows,
            .. json,
            .. MemoryMarshal.AsBytes<long>([2, json.Length]),
            .. SHA256.HashData([.. rows, .. json]),
            .. "DIVCOPK1"u8,
        ];

    /// <summary>Names a pack by the hash in its footer, lists it, and reads its second sample.</summary>
    private void ReadAsUpload(string path, DatasetRequest request)
    {
        var pack = File.ReadAllBytes(path);
        var sha256 = Convert.ToHexStringLower(pack.Length < 40 ? new byte[32] : pack[^40..^8]);
        File.Delete(At($"{sha256}.pack"));
        File.Copy(path, At($"{sha256}.pack"));
        File.WriteAllText(
            At("sent.images"),
            $$$"""{"{{{PackKey.For(request)}}}": {"pack": "{{{sha256}}}", "sha256": "{{{sha256}}}", "crop": false, "skipped": []}}"""
        );
        BatchSource.For(FolderReport.Open(request with { Path = At("sent.images") }).Images).ReadRow(1);
    }

    private void DrawPhotos(string folder)
    {
        Write($"{folder}/0.png", ImagePng.Encode(new float[3 * 8 * 8], 3, 8));
        Write($"{folder}/1.png", ImagePng.Encode([.. Enumerable.Repeat(0.5f, 3 * 8 * 8)], 3, 8));
    }

    private string Write(string name, byte[] bytes)
    {
        Directory.CreateDirectory(Path.GetDirectoryName(At(name))!);
        File.Delete(At(name)); // an earlier version may still be mapped
        File.WriteAllBytes(At(name), bytes);
        return At(name);
    }

    private string At(string name) => Path.Combine(_folder, name);
}
