using System.Text.RegularExpressions;
using DivCo.Api.V1;
using DivCo.Engine.Checkpoints;
using DivCo.Formats;
using DivCo.Images.Folders;
using DivCo.Images.Packs;
using DivCo.Sweeps.Settings;

namespace DivCo.Cluster.Results;

/// <summary>
/// The folder with the code, weights and images that clients have sent, each named by its hash. All servers with an API share it, so they change a file
/// only under its lock. A file stays while a sweep's folder mentions its hash, and for some time after it was last asked for.
/// </summary>
internal sealed partial class UploadFolder(string results, TimeProvider time)
{
    /// <summary>Time for which unused files stay, so that an interrupted upload can continue.</summary>
    public static readonly TimeSpan UsualAge = TimeSpan.FromDays(1);

    /// <summary>The same if room is needed. Much longer than a submission takes from <see cref="Renew"/> to writing its sweep.</summary>
    public static readonly TimeSpan LeastAge = TimeSpan.FromMinutes(10);

    private readonly DirectoryInfo _folder = new(new ResultsLayout(results).Uploads);

    /// <summary>Returns the uploads that a spec names: the field, its value, and the name of the file, which needn't be valid.</summary>
    public static IEnumerable<(string Field, string Value, string Name)> ListNamed(SweepSpec spec)
    {
        var modules =
            from one in UploadFields.ValuesIn(spec)
            select (one.Field, one.Value, UploadFields.GetFileName(one.Value));
        var images =
            from one in DatasetFields.PathsIn(spec)
            where DatasetFields.IsUpload(one.Path)
            select (one.Field, one.Path, UploadName.Split(one.Path).Sha256 + UploadedImages.Ending);
        return modules.Concat(images);
    }

    public string PathOf(string name) => Path.Combine(_folder.FullName, name);

    /// <summary>Returns the path of a file while it arrives. Its name reserves the room for all of it.</summary>
    public string PathOfPart(string name, ulong size) => PathOf($"{name}.{size}.part");

    /// <summary>Takes the lock of a file, until the result is disposed or the process ends. Null if it stays taken for this many seconds.</summary>
    public async Task<FileStream?> Lock(string name, int seconds, CancellationToken cancel)
    {
        _folder.Create();
        for (var tries = 10 * seconds; tries >= 0; tries--)
        {
            try
            {
                const FileOptions Removed = FileOptions.DeleteOnClose;
                return new(PathOf($"{name}.lock"), FileMode.OpenOrCreate, FileAccess.Write, FileShare.None, 0, Removed);
            }
            catch (IOException e) when (e.HResult == Errno.WouldBlock)
            {
                await Task.Delay(TimeSpan.FromMilliseconds(100), time, cancel);
            }
        }

        return null;
    }

    /// <summary>Keeps a file, and the packs that it lists, for at least <see cref="LeastAge"/>. Returns false if one of them is missing.</summary>
    /// <exception cref="StoredFileException">The file is a damaged list.</exception>
    public async Task<bool> Renew(string name, CancellationToken cancel)
    {
        var path = PathOf(name);
        using var locked = File.Exists(path) ? await Lock(name, seconds: 10, cancel) : null;
        if (locked is null || !File.Exists(path))
        {
            return false;
        }

        FileTime.Touch(path);
        return await UploadContent
            .ListPacks(path)
            .ToAsyncEnumerable()
            .AllAsync(async (pack, stop) => await Renew(pack, stop), cancel);
    }

    /// <summary>Returns why the files and the parts, once complete, don't fit. Null if they do.</summary>
    /// <param name="reserve">Bytes of the disk that must stay free.</param>
    public string? FindSpaceProblem(long limit, long reserve)
    {
        var files = List();
        var promised = files.Sum(file =>
            long.TryParse(file.Match.Groups["size"].Value, out var size) ? size : file.Info.Length
        );
        var missing = promised - files.Sum(file => file.Info.Length);
        var free = new DriveInfo(_folder.FullName).AvailableFreeSpace;
        return promised switch
        {
            _ when promised > limit =>
                $"all uploads would take {CountText.FormatBytes(promised)}, but --upload-gigabytes allows {CountText.FormatBytes(limit)}",
            _ when missing + reserve > free =>
                $"the disk has {CountText.FormatBytes(free)} free, uploads need {CountText.FormatBytes(missing)}, and {CountText.FormatBytes(reserve)} must stay free",
            _ => null,
        };
    }

    /// <summary>Returns the names of the stored modules and lists that some sweeps use.</summary>
    /// <exception cref="IOException">A sweep's file can't be read, so the answer isn't known.</exception>
    public HashSet<string> FindUsed(IEnumerable<string> sweepFolders)
    {
        var names = List()
            .Select(file => file.Info.Name)
            .Where(UploadName.IsFileName)
            .ToLookup(name => name[..name.IndexOf('.')]);
        HashSet<string> used = [];
        foreach (
            var path in sweepFolders
                .SelectMany(folder => ListMentions(new SweepFolder(folder)))
                .Where(path => !FolderBounds.IsIrregular(path))
        )
        {
            try
            {
                used.UnionWith(
                    File.ReadLines(path).SelectMany(line => Hash().Matches(line)).SelectMany(hash => names[hash.Value])
                );
            }
            catch (Exception e) when (e is FileNotFoundException or DirectoryNotFoundException) { }
        }

        return used;
    }

    /// <summary>Gives a sweep's folder hard links to the files that it uses, so that a copy of that folder is complete.</summary>
    /// <param name="given">A spec whose files the sweep is about to use. Null if there is none.</param>
    public void LinkInto(SweepFolder sweep, SweepSpec? given = null, SweepClaim? claim = null)
    {
        var named = ListNamed(given ?? new()).Select(one => one.Name).Where(UploadName.IsFileName);
        var used = FindUsed([sweep.Root]).Union(named).Select(PathOf).Where(File.Exists).ToList();
        var lists = used.Where(path =>
            Path.GetExtension(path) == UploadedImages.Ending && UploadContent.IsIntact(path)
        );
        var packs = lists.SelectMany(UploadContent.ListPacks).Select(PathOf);
        foreach (var path in packs.Union(used).Where(path => !FolderBounds.IsIrregular(path)))
        {
            var own = sweep.GetUpload(Path.GetFileName(path));
            if (FileVersion.Of(own) != FileVersion.Of(path) && !UploadContent.IsIntact(own))
            {
                claim.Write(own, pinned => DurableFiles.ReplaceWithLink(path, pinned));
            }
        }
    }

    /// <summary>Deletes the files and parts that no sweep uses, and that nobody has asked for within <paramref name="age"/>.</summary>
    /// <inheritdoc cref="FindUsed"/>
    /// <exception cref="StoredFileException">A sweep's list is damaged, so its packs aren't known.</exception>
    public Task Collect(TimeSpan age, CancellationToken cancel) => Collect(age, () => Task.CompletedTask, cancel);

    /// <param name="chosen">Lets a test act after the old files were chosen.</param>
    internal async Task Collect(TimeSpan age, Func<Task> chosen, CancellationToken cancel)
    {
        // Fix this time before reading the sweeps. A submission that isn't among them yet has then renewed its files after it, or will miss them.
        var before = time.GetUtcNow().UtcDateTime - age;
        var old = List().FindAll(file => file.Info.LastWriteTimeUtc < before);
        await chosen();
        var used =
            old.Count == 0
                ? []
                : FindUsed(Directory.GetDirectories(results).Where(one => Path.GetFileName(one) != "lost+found"));
        used.UnionWith([.. used.Select(PathOf).SelectMany(UploadContent.ListPacks)]);
        foreach (var (file, match) in old.Where(file => !used.Contains(file.Info.Name)))
        {
            using var locked = await Lock(match.Groups["name"].Value, seconds: 0, cancel);
            if (locked is not null && file.Extension != ".lock" && File.Exists(file.FullName))
            {
                using var open = File.OpenHandle(file.FullName); // makes NFS fetch the time again
                Deletion.Delete(new StoredUpload(file.FullName, IsNeeded: File.GetLastWriteTimeUtc(open) >= before));
            }
        }
    }

    [GeneratedRegex(@"\A(?<name>" + UploadName.FilePattern + @")(\.lock|\.(?<size>[0-9]{1,16})\.part)?\z")]
    private static partial Regex FileName();

    [GeneratedRegex("[0-9a-f]{64}")]
    private static partial Regex Hash();

    /// <summary>Lists the files of a sweep that together have every module and every list of packs that it has ever used.</summary>
    private static string[] ListMentions(SweepFolder sweep) =>
        [sweep.SpecPath, sweep.Call, sweep.DatasetPlaces, sweep.Decisions];

    private List<(FileInfo Info, Match Match)> List() =>
        [
            .. from file in Directory.Exists(_folder.FullName) ? _folder.GetFiles() : []
            let match = FileName().Match(file.Name)
            where match.Success && file.Exists
            select (file, match),
        ];
}
