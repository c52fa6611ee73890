using System.Runtime.InteropServices;
using DivCo.Api.V1;
using Microsoft.Win32.SafeHandles;

namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Tests of the cache of prepared images, with real processes and disks.</summary>
public sealed class PackTests
{
    private const int Images = 400;
    private const string Spec = """
        apiVersion: divco/v1
        kind: Sweep
        metadata: {name: photos}
        spec:
          trial:
            dataset: {name: image-folder, path: images, crop: center, validation: 0}
            model: {width: 2, image_size: 32, channels: 1}
            batch_size: 4
            negatives: 2
            steps: 4
        """;

    [Fact]
    [Trait("speed", "slow")]
    public async Task A_second_process_continues_the_pack_of_one_that_is_killed()
    {
        await using var scenario = Create();
        scenario.Environment["DOTNET_PROCESSOR_COUNT"] = "2"; // many cores would read all images at once
        using var late = new FileLease(ImageOf(scenario, 300));
        var first = scenario.Divco("validate", "sweep.yaml");
        await Deadline.Until("the first process to reach an image", () => late.IsWanted);
        using var early = new FileLease(ImageOf(scenario, 1)); // validate always looks at the values of image 0
        var second = scenario.Divco("validate", "sweep.yaml");
        await first.Kill();
        late.Dispose();
        Assert.Equal((0, false), (await second.WaitForExit(), early.IsWanted));

        early.Dispose();
        var pack = Assert.Single(Files(scenario, "*.pack"));
        var continued = File.ReadAllBytes(pack);
        var listed = await scenario.Run("cache", "--output", "json");
        Assert.Equal(pack, listed.Json.GetProperty("items")[0].GetProperty("path").GetString());
        var cleared = await scenario.Run("cache", "--clear", "--output", "json");
        Assert.Equal(0, cleared.Json.GetProperty("bytes").GetInt64());
        (await scenario.Run("validate", "sweep.yaml")).MustSucceed();
        Assert.Equal(continued, File.ReadAllBytes(pack));
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task A_trial_shows_the_progress_of_reading_and_can_be_stopped_meanwhile()
    {
        const string Progress = "reading images: 41,000 of 202,599";
        await using var scenario = Create();
        (await scenario.Run("validate", "sweep.yaml")).MustSucceed();
        File.Delete(Files(scenario, "*.pack")[0]);
        await scenario.Server("north");

        // submit reads the images too. With the server's cache, it would be the one that waits.
        scenario.Environment["DIVCO_CACHE"] = Path.Combine(scenario.Folder, "client-cache");

        // Act as another process that writes the pack.
        using var locked = File.Open(Files(scenario, "*.lock")[0], FileMode.Open, FileAccess.Write, FileShare.None);
        File.WriteAllText(Path.ChangeExtension(locked.Name, "progress"), Progress);
        var sweep = await scenario.Submit(Spec);
        await sweep.WaitUntil("show the progress", found => found.Status.Trials is [{ Waiting: Progress }]);
        Assert.Mentions((await scenario.Run("why", sweep.Id)).Output, Progress);
        Assert.Equal(State.Stopped, (await sweep.Stop()).Status.Trials[0].State);

        locked.Close();
        await sweep.Resume();
        await sweep.WaitForSuccess();
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task Without_room_a_trial_reads_the_files_says_so_and_gets_the_same_weights()
    {
        await using var scenario = Create();
        string[] run = ["run", "sweep.yaml", "--devices", "cpu:1", "--output", "json"];
        var packed = await scenario.Run([.. run, "--results", "packed"]);

        scenario.Environment["DIVCO_CACHE"] = Path.Combine(scenario.Folder, "small");
        using var disk = SmallDisk.Mount(scenario.Environment["DIVCO_CACHE"], megabytes: 1);
        File.WriteAllBytes(Path.Combine(scenario.Folder, "small", "other"), new byte[700_000]);
        var slow = await scenario.Run([.. run, "--id", "slow"]);
        Assert.Equal(Hashes.From(packed), Hashes.From(slow));
        var logs = await scenario.Run("logs", "slow/0", "--results", scenario.Results);
        Assert.Mentions(logs.Output, "free", "images a second", "DIVCO_CACHE");
        var validated = await scenario.Run("validate", "sweep.yaml");
        Assert.Mentions(validated.Output, "warning", "images a second", "DIVCO_CACHE");
    }

    private static Scenario Create()
    {
        var scenario = new Scenario();
        scenario.Environment["DIVCO_CACHE"] = Path.Combine(scenario.Folder, "cache");
        for (var i = 0; i < Images; i++)
        {
            GreyPng.Write(ImageOf(scenario, i), (byte)i);
        }

        scenario.Write("sweep.yaml", Spec);
        return scenario;
    }

    private static string ImageOf(Scenario scenario, int number) =>
        Path.Combine(scenario.Folder, "images", $"{number:000}.png");

    private static string[] Files(Scenario scenario, string pattern) =>
        Directory.GetFiles(Path.Combine(scenario.Folder, "cache", "packs"), pattern);

    /// <summary>A write lease on a file, see fcntl(2). A process that opens the file waits until the lease is disposed.</summary>
    private sealed class FileLease : IDisposable
    {
        private const int SetSignal = 10,
            SetLease = 1024,
            GetLease = 1025,
            ForWriting = 1,
            HarmlessSignal = 23; // SIGURG

        private readonly SafeFileHandle _file;

        public FileLease(string path)
        {
            _file = File.OpenHandle(path);
            Assert.SkipUnless(
                Control(_file, SetSignal, HarmlessSignal) == 0 && Control(_file, SetLease, ForWriting) == 0,
                "this file system has no leases"
            );
        }

        /// <summary>True if a process has tried to open the file.</summary>
        public bool IsWanted => Control(_file, GetLease, 0) != ForWriting;

        public void Dispose() => _file.Dispose();

        [DllImport("libc", EntryPoint = "fcntl")]
        [DefaultDllImportSearchPaths(DllImportSearchPath.SafeDirectories)]
        private static extern int Control(SafeFileHandle file, int command, int argument);
    }
}
