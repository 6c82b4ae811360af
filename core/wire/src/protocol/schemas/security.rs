//! Request schemas of the SASL, credential, ACL and quota APIs.

use crate::protocol::{
    messages::{
        alter_client_quotas_request, alter_user_scram_credentials_request, create_acls_request,
        create_delegation_token_request, delete_acls_request, describe_client_quotas_request,
        describe_delegation_token_request, describe_user_scram_credentials_request,
    },
    schema::{Field, Kind, Schema, field, structs},
};

pub(crate) const SASL_HANDSHAKE: Schema = Schema {
    fields: &[field("Mechanism", Kind::String)],
};

pub(crate) const SASL_AUTHENTICATE: Schema = Schema {
    fields: &[field("AuthBytes", Kind::Bytes)],
};

pub(crate) const DESCRIBE_USER_SCRAM_CREDENTIALS: Schema = Schema {
    fields: &[
        structs::<describe_user_scram_credentials_request::UserName>(
            "Users",
            &[field("Name", Kind::String)],
        )
        .nullable_from(0),
    ],
};

pub(crate) const ALTER_USER_SCRAM_CREDENTIALS: Schema = Schema {
    fields: &[
        structs::<alter_user_scram_credentials_request::ScramCredentialDeletion>(
            "Deletions",
            &[field("Name", Kind::String), field("Mechanism", Kind::Int8)],
        ),
        structs::<alter_user_scram_credentials_request::ScramCredentialUpsertion>(
            "Upsertions",
            &[
                field("Name", Kind::String),
                field("Mechanism", Kind::Int8),
                field("Iterations", Kind::Int32),
                field("Salt", Kind::Bytes),
                field("SaltedPassword", Kind::Bytes),
            ],
        ),
    ],
};

pub(crate) const DESCRIBE_ACLS: Schema = Schema {
    fields: &[
        field("ResourceTypeFilter", Kind::Int8),
        field("ResourceNameFilter", Kind::String).nullable_from(0),
        field("PatternTypeFilter", Kind::Int8),
        field("PrincipalFilter", Kind::String).nullable_from(0),
        field("HostFilter", Kind::String).nullable_from(0),
        field("Operation", Kind::Int8),
        field("PermissionType", Kind::Int8),
    ],
};

pub(crate) const CREATE_ACLS: Schema = Schema {
    fields: &[structs::<create_acls_request::AclCreation>(
        "Creations",
        &[
            field("ResourceType", Kind::Int8),
            field("ResourceName", Kind::String),
            field("ResourcePatternType", Kind::Int8),
            field("Principal", Kind::String),
            field("Host", Kind::String),
            field("Operation", Kind::Int8),
            field("PermissionType", Kind::Int8),
        ],
    )],
};

pub(crate) const DELETE_ACLS: Schema = Schema {
    fields: &[structs::<delete_acls_request::DeleteAclsFilter>(
        "Filters",
        &[
            field("ResourceTypeFilter", Kind::Int8),
            field("ResourceNameFilter", Kind::String).nullable_from(0),
            field("PatternTypeFilter", Kind::Int8),
            field("PrincipalFilter", Kind::String).nullable_from(0),
            field("HostFilter", Kind::String).nullable_from(0),
            field("Operation", Kind::Int8),
            field("PermissionType", Kind::Int8),
        ],
    )],
};

pub(crate) const DESCRIBE_CLIENT_QUOTAS: Schema = Schema {
    fields: &[
        structs::<describe_client_quotas_request::ComponentData>(
            "Components",
            &[
                field("EntityType", Kind::String),
                field("MatchType", Kind::Int8),
                field("Match", Kind::String).nullable_from(0),
            ],
        ),
        field("Strict", Kind::Int8),
    ],
};

pub(crate) const ALTER_CLIENT_QUOTAS: Schema = Schema {
    fields: &[
        structs::<alter_client_quotas_request::EntryData>(
            "Entries",
            &[
                structs::<alter_client_quotas_request::EntityData>(
                    "Entity",
                    &[
                        field("EntityType", Kind::String),
                        field("EntityName", Kind::String).nullable_from(0),
                    ],
                ),
                structs::<alter_client_quotas_request::OpData>(
                    "Ops",
                    &[
                        field("Key", Kind::String),
                        field("Value", Kind::Int64),
                        field("Remove", Kind::Int8),
                    ],
                ),
            ],
        ),
        field("ValidateOnly", Kind::Int8),
    ],
};

const PRINCIPAL: &[Field] = &[
    field("PrincipalType", Kind::String),
    field("PrincipalName", Kind::String),
];

pub(crate) const CREATE_DELEGATION_TOKEN: Schema = Schema {
    fields: &[
        field("OwnerPrincipalType", Kind::String)
            .from(3)
            .nullable_from(3),
        field("OwnerPrincipalName", Kind::String)
            .from(3)
            .nullable_from(3),
        structs::<create_delegation_token_request::CreatableRenewers>("Renewers", PRINCIPAL),
        field("MaxLifetimeMs", Kind::Int64),
    ],
};

pub(crate) const RENEW_DELEGATION_TOKEN: Schema = Schema {
    fields: &[
        field("Hmac", Kind::Bytes),
        field("RenewPeriodMs", Kind::Int64),
    ],
};

pub(crate) const EXPIRE_DELEGATION_TOKEN: Schema = Schema {
    fields: &[
        field("Hmac", Kind::Bytes),
        field("ExpiryTimePeriodMs", Kind::Int64),
    ],
};

pub(crate) const DESCRIBE_DELEGATION_TOKEN: Schema = Schema {
    fields: &[
        structs::<describe_delegation_token_request::DescribeDelegationTokenOwner>(
            "Owners", PRINCIPAL,
        )
        .nullable_from(0),
    ],
};
