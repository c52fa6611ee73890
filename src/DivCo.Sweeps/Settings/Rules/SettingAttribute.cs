using System.Reflection;
using System.Text.Json;
using DivCo.Formats;
using Value = Google.Protobuf.WellKnownTypes.Value;

namespace DivCo.Sweeps.Settings;

/// <summary>
/// The declaration of a trial's setting. Validation, defaults, <c>divco explain</c>, the schema, docs/fields.md and trial.proto all come from it.
/// A property with this attribute gets the trial's value. On a method or a class, it declares a setting that this code converts itself.
/// </summary>
/// <param name="path">Path below <c>trial</c> in a sweep file, such as <c>optimizer.lr</c>.</param>
/// <param name="help">One sentence on the setting's purpose.</param>
[AttributeUsage(AttributeTargets.Property | AttributeTargets.Method | AttributeTargets.Class, AllowMultiple = true)]
internal sealed class SettingAttribute(string path, string help) : Attribute
{
    public string Path => path;

    /// <summary>Type of a setting that has no property.</summary>
    public Type Type { get; init; } = typeof(string);

    /// <summary>A number needs one of <see cref="Min"/> and <see cref="Above"/>, and one of <see cref="Max"/> and <see cref="Below"/>.</summary>
    public double Min { get; init; } = double.NaN;

    public double Above { get; init; } = double.NaN;

    public double Max { get; init; } = double.NaN;

    public double Below { get; init; } = double.NaN;

    /// <summary>The allowed names. Without them, an enum allows its members in snake case, and a text is a path.</summary>
    public string[]? Values { get; init; }

    /// <summary>Name of a static property with the <see cref="FieldRule"/>, if the allowed values aren't constants.</summary>
    public string? RuleFrom { get; init; }

    /// <summary>Default that is written into each trial that uses the setting, and so becomes part of its hash.</summary>
    public object? Default { get; init; }

    /// <summary>Replaces <see cref="Default"/> for task paired.</summary>
    public object? Paired { get; init; }

    /// <summary>Replaces <see cref="Default"/> for task unpaired.</summary>
    public object? Unpaired { get; init; }

    /// <summary>Default that is never written into a trial. With it, a new setting doesn't change the hashes of existing trials.</summary>
    public object? WhenAbsent { get; init; }

    /// <summary>Name of a static property with the <see cref="FieldDefault"/>, if the default depends on other settings.</summary>
    public string? DefaultFrom { get; init; }

    /// <summary>Describes what happens without the setting, if no value stands for that.</summary>
    public string? DefaultText { get; init; }

    /// <summary>
    /// Name of the <see cref="FieldCondition"/> under which a trial uses the setting: a static property, or one of <see cref="FieldConditions"/>.
    /// Without it, all trials use the setting; in the class of an objective, all trials with its term.
    /// </summary>
    public string? When { get; init; }

    /// <inheritdoc cref="SpecField.OtherNames"/>
    public string[] OtherNames { get; init; } = [];

    /// <param name="member">The property, method or class that has this attribute.</param>
    public SpecField ToField(MemberInfo member)
    {
        var owner = member as Type ?? member.DeclaringType!;
        var declared = (member as PropertyInfo)?.PropertyType ?? Type;
        declared = Nullable.GetUnderlyingType(declared) ?? declared;
        var type = declared switch
        {
            { IsEnum: true } => typeof(string),
            _ when declared == typeof(ImageSize) => typeof(Value),
            _ => declared,
        };
        return new(path, Find<FieldRule>(owner, RuleFrom) ?? CreateRule(declared), help)
        {
            Type = type,
            Default = Find<FieldDefault>(owner, DefaultFrom) ?? CreateDefault(type),
            When = Find<FieldCondition>(owner, When),
            OtherNames = OtherNames,
        };
    }

    private FieldRule CreateRule(Type type) =>
        Values switch
        {
            not null => new FieldRule.Names(Values),
            _ when type.IsEnum => new FieldRule.Names([
                .. Enum.GetNames(type).Select(JsonNamingPolicy.SnakeCaseLower.ConvertName),
            ]),
            _ when type == typeof(bool) => new FieldRule.Truth(),
            _ when type == typeof(string) => new FieldRule.Path(),
            _ when type == typeof(ImageSize) => new FieldRule.Size((int)Max),
            _ => CreateRange(),
        };

    private FieldRule.Range CreateRange()
    {
        var min = double.MaxNumber(Min, Above);
        var max = double.MinNumber(Max, Below);
        return min <= max
            ? new(min, max, AboveMin: min == Above, BelowMax: max == Below)
            : throw new InvalidOperationException($"setting {path} needs Min or Above, and a larger Max or Below");
    }

    private FieldDefault? CreateDefault(Type type)
    {
        return this switch
        {
            { WhenAbsent: not null } => FieldDefault.WhenAbsent(Typed(WhenAbsent)!),
            { Default: not null } => FieldDefault.ByTask(Typed(Default)!, Typed(Paired), Typed(Unpaired)),
            { DefaultText: not null } => new(DefaultText),
            _ => null,
        };

        object? Typed(object? value) =>
            value switch
            {
                null => null,
                int number when type == typeof(Value) => Value.ForNumber(number),
                _ => Convert.ChangeType(value, type),
            };
    }

    private T? Find<T>(Type owner, string? name)
        where T : class
    {
        if (name is null)
        {
            return null;
        }

        var value = owner.GetProperty(name, Declarations.Members & ~BindingFlags.Instance)?.GetValue(null)
            ?? typeof(FieldConditions).GetField(name)?.GetValue(null);
        return value as T
            ?? throw new InvalidOperationException(
                $"setting {path} names {name}, but {owner.Name} has no such static property of type {typeof(T).Name}"
            );
    }
}
