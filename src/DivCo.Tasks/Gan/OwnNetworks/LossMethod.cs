using System.Reflection;
using System.Text.Json;
using DivCo.Formats;
using DivCo.Sweeps.Settings;
using static TorchSharp.torch;

namespace DivCo.Tasks.Gan;

/// <summary>
/// One of the user's own loss terms: a public method of the class in <c>model.losses</c>. Its name begins with the network that it trains, and its
/// parameters name <see cref="LossInput"/>s. Finding it runs none of the user's code.
/// </summary>
/// <param name="Name">Its name in a sweep file: d_penalty for the method DiscriminatorPenalty.</param>
/// <param name="Network">The network that it trains.</param>
internal sealed record LossMethod(string Name, NetworkRole Network, MethodInfo Method, LossInput[] Inputs)
{
    private const string Adversarial = "adversarial";

    /// <summary>True if it replaces the built-in adversarial loss of its network.</summary>
    public bool IsAdversarial => Name[2..] == Adversarial;

    /// <summary>Name of the metric that reports its value.</summary>
    public string Metric =>
        IsAdversarial && Network == NetworkRole.Generator ? MetricNames.LossAdv : MetricNames.LossPrefix + Name;

    /// <summary>Returns a trial's own terms, in the order of their names. Empty if it has none.</summary>
    /// <exception cref="TrainingConfigException">The class doesn't fit.</exception>
    public static List<LossMethod> List(ModelConfig model)
    {
        if (model.Losses is null)
        {
            return [];
        }

        var owner = NetworkClass.Open(model, NetworkRole.Losses);
        List<LossMethod> terms =
        [
            .. owner
                .Type.GetMethods(
                    BindingFlags.Public | BindingFlags.Instance | BindingFlags.Static | BindingFlags.FlattenHierarchy
                )
                .Where(method => !method.IsSpecialName && !IsInherited(method.GetBaseDefinition().DeclaringType!))
                .Select(method => Parse(method, owner, model))
                .OrderBy(term => term.Name, StringComparer.Ordinal),
        ];
        return FindError(terms) is { } error ? throw owner.Refuse(error) : terms;

        static bool IsInherited(Type type) => type == typeof(object) || type.Assembly == typeof(nn.Module).Assembly;
    }

    private static string? FindError(List<LossMethod> terms)
    {
        if (terms.Count is 0 or > ParameterPath.MaxNames)
        {
            return $"has {terms.Count} public methods; give it one for each term, such as DiscriminatorPenalty, and at most {ParameterPath.MaxNames}";
        }

        if (terms.CountBy(term => term.Name).FirstOrDefault(name => name.Value > 1).Key is { } repeated)
        {
            return $"has several methods for the term {repeated}; rename one";
        }

        return terms.FindAll(term => term.IsAdversarial) is [var only]
            ? $"has {only.Method.Name}, but the other network would keep the built-in loss; write both DiscriminatorAdversarial and GeneratorAdversarial"
            : null;
    }

    private static LossMethod Parse(MethodInfo method, NetworkClass owner, ModelConfig model)
    {
        var network = NetworkRole.Networks.FirstOrDefault(role =>
            method.Name.StartsWith(role.Name, StringComparison.OrdinalIgnoreCase)
        );
        var rest = method.Name[(network?.Name.Length ?? 0)..].TrimStart('_');
        if (network is null || rest == "" || method.ReturnType != typeof(Tensor) || method.IsGenericMethod)
        {
            throw owner.Refuse(
                $"has the public method {method.Name}, which is no loss term; make it private, "
                    + "or let it return a Tensor, and name it after the network that it trains, as in DiscriminatorPenalty or GeneratorPathLength"
            );
        }

        var inputs = Array.ConvertAll(method.GetParameters(), parameter => ParseInput(parameter, owner, model));
        return new($"{network.Name[0]}_{JsonNamingPolicy.SnakeCaseLower.ConvertName(rest)}", network, method, inputs);
    }

    private static LossInput ParseInput(ParameterInfo parameter, NetworkClass owner, ModelConfig model)
    {
        var place = $"has the parameter {parameter.Name} in {parameter.Member.Name}";
        if (!Enum.TryParse<LossInput>(parameter.Name!.Replace("_", ""), ignoreCase: true, out var input))
        {
            var names = Enum.GetNames<LossInput>().Select(JsonNamingPolicy.CamelCase.ConvertName);
            throw owner.Refuse(
                $"{place}, which divco doesn't know; rename it to one of {string.Join(", ", names)}, or move it to the constructor"
            );
        }

        var type = input switch
        {
            LossInput.Generator => FindClass(NetworkRole.Generator),
            LossInput.Discriminator => FindClass(NetworkRole.Discriminator),
            LossInput.RealOutputs or LossInput.FakeOutputs => typeof(Tensor[]),
            LossInput.Step => typeof(int),
            LossInput.Reals or LossInput.Fakes or LossInput.Conditions or LossInput.Latents => typeof(Tensor),
            LossInput.RealLogits or LossInput.FakeLogits => typeof(Tensor),
            LossInput.RealFeatures or LossInput.FakeFeatures => typeof(Tensor),
        };
        return parameter.ParameterType.IsAssignableFrom(type)
            ? input
            : throw owner.Refuse($"{place} with the type {parameter.ParameterType.Name}; change it to {type.Name}");

        Type FindClass(NetworkRole role) =>
            role.FindClass(model) is null
                ? throw owner.Refuse($"{place}, but that network is built in; name your own in {role.Path}")
                : NetworkClass.Open(model, role).Type;
    }
}
