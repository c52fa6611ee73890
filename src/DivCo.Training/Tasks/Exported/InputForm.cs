using DivCo.Protocol;
using static TorchSharp.torch;

namespace DivCo.Training.Tasks.Exported;

/// <summary>
/// Converts a task's inputs to the shapes that a network takes. Published networks differ: latents may be vectors or maps of one pixel, labels may be
/// vectors or maps as large as the image, two inputs may be joined into one tensor, and a network may take no condition.
/// </summary>
internal sealed record InputForm(Func<Tensor[], Tensor[]> Apply)
{
    private const int Image = 3;

    public static InputForm AsGiven { get; } = new(inputs => inputs);

    /// <summary>True if the network takes both inputs as one tensor.</summary>
    public bool IsJoined { get; private init; }

    /// <summary>True if the network takes only the latents or the images.</summary>
    public bool DropsCondition { get; private init; }

    /// <summary>Finds the conversion between the inputs of a task and those of a network.</summary>
    /// <param name="taken">The shape of each input of the network. Null stands for a size that can vary, such as the number of rows.</param>
    /// <param name="given">Name and shape of each input that the task provides. The shape is that of a single row.</param>
    /// <exception cref="ExportedNetworkException">No conversion fits. The message says what the network takes and what to do.</exception>
    public static InputForm Find(IReadOnlyList<long?[]> taken, (string Name, long[] Shape)[] given)
    {
        var shapes = taken.Select(shape => shape[1..]).ToArray();
        var sizes = given.Select(one => one.Shape).ToArray();
        return InOrder(shapes, sizes)
            ?? Reversed(shapes, sizes)
            ?? Joined(shapes, sizes)
            ?? WithoutCondition(shapes, given)
            ?? throw Mismatch(shapes, given);
    }

    /// <summary>Checks the outputs of a network. Unlike inputs, they are never converted.</summary>
    /// <exception cref="ExportedNetworkException">They differ from the wanted ones. The message says what to do.</exception>
    public static void CheckOutputs(IReadOnlyList<long?[]> found, (string Name, long[]? Shape)[] wanted)
    {
        var expected = string.Join(", ", wanted.Select(value => $"{value.Name} {ShapeText(value.Shape)}"));
        if (found.Count != wanted.Length)
        {
            throw new ExportedNetworkException(
                $"it returns {found.Count} {(found.Count == 1 ? "tensor" : "tensors")}, but {wanted.Length} {(wanted.Length == 1 ? "is" : "are")} needed: {expected}"
            );
        }

        for (var i = 0; i < wanted.Length; i++)
        {
            var shape = found[i].Skip(1).ToArray();
            if (
                wanted[i].Shape is { } sizes
                    ? shape.Length != sizes.Length
                        || shape.Zip(sizes).Any(pair => pair.First is { } size && size != pair.Second)
                    : shape.Contains(null)
            )
            {
                throw new ExportedNetworkException(
                    $"it returns {wanted[i].Name} of shape {ExportedNetwork.ShapeText(shape)}, but the trial needs {expected}; {Advice(wanted[i].Name, shape)}"
                );
            }
        }
    }

    private static InputForm? InOrder(long?[][] taken, long[][] given)
    {
        if (taken.Length != given.Length)
        {
            return null;
        }

        var forms = taken.Zip(given, Single).ToArray();
        return forms.Contains(null)
            ? null
            : new InputForm(inputs => [.. inputs.Zip(forms, (input, form) => form!(input))]);
    }

    /// <summary>Finds the conversion for a network that takes the two inputs in reverse order, such as labels before latents.</summary>
    private static InputForm? Reversed(long?[][] taken, long[][] given) =>
        given.Length == 2 && InOrder(taken, [given[1], given[0]]) is { } form
            ? new InputForm(inputs => form.Apply([inputs[1], inputs[0]]))
            : null;

    /// <summary>
    /// Finds the conversion for a network that takes both inputs as one tensor, joined along the channels. If both inputs are images, the condition
    /// comes first, as in pix2pix.
    /// </summary>
    private static InputForm? Joined(long?[][] taken, long[][] given)
    {
        if (
            taken is not [[{ } channels, .. var rest]]
            || given is not [var one, var other]
            || channels != one[0] + other[0]
        )
        {
            return null;
        }

        var first = Single([one[0], .. rest], one);
        var second = Single([other[0], .. rest], other);
        if (first is null || second is null)
        {
            return null;
        }

        var conditionFirst = one.Length == Image && other.Length == Image;
        return new InputForm(inputs =>
        {
            var before = first(inputs[0]);
            var behind = second(inputs[1]);
            return [conditionFirst ? cat([behind, before], 1) : cat([before, behind], 1)];
        })
        {
            IsJoined = true,
        };
    }

    /// <summary>Finds the conversion for a generator that takes only latents, or a discriminator that takes only images.</summary>
    private static InputForm? WithoutCondition(long?[][] taken, (string Name, long[] Shape)[] given) =>
        given is [("latents" or "images", var first), _] && taken is [var only] && Single(only, first) is { } form
            ? new InputForm(inputs => [form(inputs[0])]) { DropsCondition = true }
            : null;

    /// <summary>Returns the conversion of one tensor to the shape that the network takes. Null if the shapes don't match.</summary>
    private static Func<Tensor, Tensor>? Single(long?[] taken, long[] given)
    {
        if (taken.Length == given.Length && taken.Zip(given).All(pair => (pair.First ?? pair.Second) == pair.Second))
        {
            return input => input;
        }

        if (taken.Contains(null) || (taken.Length > 1 && given.Length > 1))
        {
            return null;
        }

        long[] sizes = [.. taken.Select(size => size!.Value)];
        if (Elements(sizes) == Elements(given))
        {
            return input => input.reshape([-1, .. sizes]);
        }

        // Turn each number into a map that has this number in every pixel.
        var pixel = Enumerable.Repeat(1L, sizes.Length - 1);
        return given.Length == 1 && sizes[0] == given[0]
            ? input => input.reshape([-1, given[0], .. pixel]).expand([-1, .. sizes]).contiguous()
            : null;
    }

    private static ExportedNetworkException Mismatch(long?[][] taken, (string Name, long[] Shape)[] given)
    {
        var expected = string.Join(", ", given.Select(one => $"{one.Name} {ShapeText(one.Shape)}"));
        if (taken is [[{ } joined, _, _]] && given is [("images", [var own, ..]), ("inputs", _)] && joined > own)
        {
            return new ExportedNetworkException(
                $"it takes one tensor of shape {ExportedNetwork.ShapeText(taken[0])}, but the trial joins {expected}; {Advice("inputs", [joined - own, .. taken[0][1..]])}"
            );
        }

        if (
            taken is [[{ } numbers, .. var pixel]]
            && pixel.All(size => size == 1)
            && given is [("latents", _), ("labels", [var labels])]
            && numbers != labels
        )
        {
            var ifJoined =
                labels > 1 && numbers > labels ? $", or {numbers - labels} if the tensor includes the labels" : "";
            return new ExportedNetworkException(
                $"it takes one tensor of shape {ExportedNetwork.ShapeText(taken[0])}, but the trial has {expected}; {Advice("latents", taken[0])}{ifJoined}"
            );
        }

        if (taken.Length != given.Length)
        {
            var isWithoutLatents =
                taken.Length == 1
                && given.Any(one =>
                    one.Name != "latents"
                    && (
                        Single(taken[0], one.Shape) is not null || (taken[0].Length, one.Shape.Length) is (Image, Image)
                    )
                );
            var remedy =
                isWithoutLatents && given.Any(one => one.Name == "latents")
                    ? "; if it has no latents, use model.latent_dim: 0 and objective: none"
                    : "";
            return new ExportedNetworkException(
                $"it takes {taken.Length} {(taken.Length == 1 ? "tensor" : "tensors")}, but {given.Length} {(given.Length == 1 ? "is" : "are")} needed: {expected}{remedy}"
            );
        }

        var wrong = Unfit(taken, given);
        if (given.Length == 2 && Unfit(taken, [given[1], given[0]]) is var turned && turned.Count < wrong.Count)
        {
            wrong = turned; // the network probably takes the inputs in reverse order, so report only the errors that remain in this order
        }

        return new ExportedNetworkException(
            string.Join(
                '\n',
                wrong.Select(input =>
                    $"it takes {input.Name} of shape {ExportedNetwork.ShapeText(input.Shape)}, but the trial has {expected}; {Advice(input.Name, input.Shape)}"
                )
            )
        );
    }

    private static List<(string Name, long?[] Shape)> Unfit(long?[][] taken, (string Name, long[] Shape)[] given) =>
        [
            .. from pair in taken.Zip(given)
            where Single(pair.First, pair.Second.Shape) is null
            select (pair.Second.Name, pair.First),
        ];

    /// <summary>Returns the settings with which a trial fits an input or output of this shape.</summary>
    private static string Advice(string name, long?[] shape) =>
        (name, shape) switch
        {
            ("latents", [{ } numbers, ..]) when shape.Skip(1).All(size => size == 1) =>
                $"use model.latent_dim: {numbers}",
            ("images" or "inputs", [{ } channels, { } height, { } width]) =>
                $"use model.image_size: {new ImageSize((int)height, (int)width).Setting} and {ChannelsField(name)}: {channels}",
            ("images" or "inputs", [{ } channels, _, _]) => $"use {ChannelsField(name)}: {channels}",
            _ => "change the trial or the network",
        };

    private static string ShapeText(long[]? shape) =>
        shape is null ? "[rows, ...]" : ExportedNetwork.ShapeText([.. shape.Cast<long?>()]);

    private static string ChannelsField(string name) => name == "inputs" ? "model.input_channels" : "model.channels";

    private static long Elements(long[] sizes) => sizes.Aggregate(1L, (product, size) => checked(product * size));
}
