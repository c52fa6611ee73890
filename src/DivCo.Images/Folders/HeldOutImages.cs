using System.Globalization;
using System.IO.Hashing;
using System.Text;

namespace DivCo.Images.Folders;

/// <summary>
/// The split of <c>dataset.validation</c>. Each class or domain gives that share of its images, rounded down, so it always keeps one for training.
/// A hash of their names chooses the images. So if a user adds images, nearly all others stay on their side.
/// </summary>
internal static class HeldOutImages
{
    /// <summary>Returns the training or the test images of a folder without a test folder.</summary>
    /// <exception cref="DatasetException">The folder doesn't fit the task, has its own test images, or has too few images to give any.</exception>
    public static FolderLayout Read(FolderTree root, DatasetRequest request)
    {
        var whole = request with { Validation = 0, Split = Split.Train };
        var all = FolderLayout.Read(root, whole);
        if (FolderLayout.FindTest(root, whole) is not null)
        {
            throw new DatasetException(
                $"dataset.validation is {request.Validation}, but {root.Path} already has validation images; remove the field to use them."
            );
        }

        var parts = all.Parts.Select(part => Select(root, part, request)).Where(part => part.Files.Count > 0).ToList();
        var needed = request.Kind == DatasetKind.ImageDomains ? 2 : 1;
        if (parts.Count < needed)
        {
            throw new DatasetException(
                $"dataset.validation: {request.Validation} of a class or domain of {root.Path} is less than one image; raise it, or add images."
            )
            {
                IsWithoutTestImages = true,
            };
        }

        return all with
        {
            Parts = parts,
        };
    }

    /// <summary>Returns one side of the split of <c>dataset.hold_out</c>. A folder that is too small for it has no test images.</summary>
    /// <inheritdoc cref="FolderLayout.Read" path="/exception"/>
    public static FolderLayout Separate(FolderTree root, DatasetRequest request)
    {
        var plain = request with { HoldsOut = false };
        if (request.Validation == 0 && FolderLayout.FindTest(root, plain) is null)
        {
            var all = FolderLayout.Read(root, plain with { Split = Split.Train });
            var counts = all.Parts.Select(part => ListNames(part).Distinct().Count()).ToList();
            plain = plain with
            {
                Validation = (double)HeldOutShare.Choose(counts, request.Kind == DatasetKind.ImageDomains),
            };
        }

        var layout = FolderLayout.Read(root, plain);
        return request.Split == Split.Train && FolderLayout.FindTest(root, plain) is { } test
            ? RemoveCopies(layout, test)
            : layout;
    }

    /// <summary>A class or domain that has nothing but copies keeps them, so that it still trains.</summary>
    private static FolderLayout RemoveCopies(FolderLayout training, FolderLayout test)
    {
        List<ImageFile> files = [.. training.Files];
        var copies = EqualFiles.Find([.. test.Files], files).Select(found => files[found.Other]).ToHashSet();
        var parts = training.Parts.Select(part =>
            part.Files.All(copies.Contains)
                ? part
                : part with
                {
                    Files = [.. part.Files.Where(file => !copies.Contains(file))],
                }
        );
        var rest = training with { Parts = [.. parts] };
        return rest with { Copies = [.. files.Except(rest.Files)] };
    }

    /// <summary>Returns the name by which each file gets its side. Pairs that share a file stay together, so that no test image is trained on.</summary>
    private static List<string> ListNames(FolderPart part)
    {
        var sharesTargets =
            part.Files[0].Target is not null && part.Files.CountBy(file => file.Target!).Any(uses => uses.Value > 1);
        return [.. part.Files.Select(file => sharesTargets ? file.Target! : file.Path)];
    }

    private static FolderPart Select(FolderTree root, FolderPart part, DatasetRequest request)
    {
        var ofFiles = ListNames(part);
        var names = ofFiles.Distinct().ToList();

        // In binary, 0.29 times 100 would be less than 29. A cast to decimal would keep that error.
        var share = decimal.Parse($"{request.Validation:G15}", NumberStyles.Float);
        var count = (int)(share * names.Count);
        var heldOut = names.OrderBy(HashName).Take(count).ToHashSet();
        var isTest = request.Split == Split.Test;
        return part with { Files = [.. part.Files.Where((_, at) => heldOut.Contains(ofFiles[at]) == isTest)] };

        ulong HashName(string path) =>
            XxHash3.HashToUInt64(Encoding.UTF8.GetBytes(request.Reader.Normalize(path[root.Path.Length..])));
    }
}
